PYTHON ?= python3
TOOLS_DIR ?= $(CURDIR)/.tools
DENO := $(TOOLS_DIR)/bin/deno

# Also trust the system's CAs, in case a TLS-intercepting proxy is in front of the package registry.
DENO_TLS_CA_STORE ?= system,mozilla
DENO_DIR := $(TOOLS_DIR)/cache/deno
export PYTHON TOOLS_DIR DENO_DIR DENO_TLS_CA_STORE

.DEFAULT_GOAL := help
.PHONY: help setup demo test test-system check compile bench epochd-bench soak faults release record-denort fmt test-cluster test-arm64 test-fleet test-packages cluster-up cluster-down clean

help:
	@echo 'make demo          hot restart a real Envoy under live traffic'
	@echo 'make test          run static checks and tests with real Envoys; needs no root, takes 5 to 8 minutes'
	@echo 'make test-system   run the long tests; needs root, Go, micromamba and Debian packages (ARGS=--install-packages installs those)'
	@echo 'make check         check format, lint and types, and run the tests that start no process; takes 90 s'
	@echo 'make compile       build dist/epochd and its helper programs; ARCH=arm64 cross-compiles into dist/arm64/'
	@echo 'make release       build archives, packages, images and the chart for amd64 and arm64 in dist/release'
	@echo 'make record-denort record the checksums of the Deno runtime after a change of the Deno version'
	@echo 'make bench         measure the results in docs/design/benchmarks.md'
	@echo 'make soak          run a thousand handoffs back to back under load; writes bench/soak.md'
	@echo 'make epochd-bench  count requests dropped across hot restarts, for epochd or another supervisor (ARGS=--help)'
	@echo 'make faults        inject every fault scenario into a real Envoy under traffic'
	@echo 'make fmt           format the code'
	@echo 'make setup         install the toolchain into .tools/ (the other targets do this automatically)'
	@echo 'make test-cluster  test the chart on a one-node cluster (needs root, micromamba, Go, Debian); part of test-system'
	@echo 'make test-arm64    test the arm64 build, under qemu if necessary'
	@echo 'make test-fleet    test the operator on a three-node cluster'
	@echo 'make test-packages test the release and its packages'
	@echo "make cluster-up    start a local test cluster (ARGS='--nodes 3' for more nodes); make cluster-down stops it"
	@echo 'make clean         remove dist/, but keep the toolchain'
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
