PYTHON ?= python3
TOOLS_DIR ?= $(CURDIR)/.tools
DENO := $(TOOLS_DIR)/bin/deno

# A network may put its own authority in front of the package registry: trust what the machine trusts, too.
DENO_TLS_CA_STORE ?= system,mozilla
DENO_DIR := $(TOOLS_DIR)/cache/deno
export PYTHON TOOLS_DIR DENO_DIR DENO_TLS_CA_STORE

.DEFAULT_GOAL := help
.PHONY: help setup demo test test-system check compile bench epochd-bench soak faults release record-denort fmt test-cluster test-arm64 test-fleet test-packages cluster-up cluster-down clean

help:
	@echo 'make demo          hot restarts of a real Envoy under live traffic'
	@echo 'make test          static checks and tests on real Envoys, as any user, in about ten minutes'
	@echo 'make test-system   the long tests; needs root, Go and Debian packages (ARGS=--install-packages installs those)'
	@echo 'make check         one minute: format, lint, types, and tests that start no process'
	@echo 'make compile       dist/epochd and what belongs beside it; ARCH=arm64: for that processor, in dist/arm64/'
	@echo 'make release       dist/release: archives, packages, images and the chart, for both processors'
	@echo 'make record-denort record the checksums of the Deno runtime after a change of the Deno version'
	@echo 'make bench         the figures that the README gives'
	@echo 'make soak          a thousand handoffs under load, about 40 minutes; writes bench/soak.md'
	@echo 'make epochd-bench  the drop meter alone, of epochd and of another supervisor beside it (ARGS=--help)'
	@echo 'make faults        everything that can go wrong, done to a real Envoy under traffic'
	@echo 'make fmt           format the code'
	@echo 'make setup         the toolchain alone, into .tools/ (each of the above does it by itself)'
	@echo 'make test-cluster  the chart on a real Kubernetes of one node (root, Go, gcc, Debian); a part of make test-system'
	@echo 'make test-arm64    the arm64 build, under qemu where need be, and'
	@echo 'make test-fleet    the operator on a Kubernetes of three nodes, and'
	@echo 'make test-packages the release and its packages; CI runs none of these three'
	@echo "make cluster-up    that Kubernetes to try things on, ARGS='--nodes 3' for more nodes; make cluster-down ends it"
	@echo 'make clean         remove what was built; the toolchain stays'
	@echo
	@echo "ARGS='...' is passed on, for example: make test ARGS='integration --filter SIGHUP'"

setup:
	@$(PYTHON) tools/setup.py

record-denort:
	@$(PYTHON) tools/setup.py --record-denort

compile: override ARGS += $(if $(ARCH),--arch $(ARCH))

demo test test-system check compile bench epochd-bench soak faults release fmt test-cluster test-arm64 test-fleet test-packages cluster-up cluster-down: setup
	@$(DENO) task --quiet $@ $(ARGS)

clean:
	rm -rf dist
