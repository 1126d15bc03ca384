# The epochd image. An init container runs `epochd install --to DIR` from it to copy epochd into a volume that Envoy's
# container mounts. It contains only epochd's executables, libgcc and glibc. It has no shell or package manager, so
# rebuild it to update it.
#
#   docker build -t epochd .
#
# BUILD_IMAGE   A Debian or Ubuntu image. If it already has the toolchain in /opt/epochd-tools (installed with
#               `TOOLS_DIR=/opt/epochd-tools tools/setup.py --compile`), the build needs no network.
# BASE_IMAGE    `system` for only the glibc of BUILD_IMAGE, or an image that has glibc, such as distroless/cc.
# ALLOW_SUBSTITUTE_RUNTIME
#               `true` accepts a third party's copy of Deno's runtime if Deno's site cannot be reached (docs/releasing.md).
ARG BUILD_IMAGE=debian:12-slim
ARG BASE_IMAGE=system

FROM ${BUILD_IMAGE} AS build
ENV TOOLS_DIR=/opt/epochd-tools DENO_DIR=/opt/epochd-tools/cache/deno DENO_TLS_CA_STORE=system,mozilla
WORKDIR /src

# Steps are ordered for layer caching: packages, then the toolchain, then the source code.
RUN if [ ! -x "$TOOLS_DIR/bin/deno" ]; then \
      apt-get update && \
      apt-get install --yes --no-install-recommends ca-certificates libgcc-s1 python3 python3-pip && \
      rm -rf /var/lib/apt/lists/*; \
    fi
ARG ALLOW_SUBSTITUTE_RUNTIME=false
COPY tools/setup.py tools/denort.sha256 tools/
RUN if [ ! -x "$TOOLS_DIR/bin/deno" ]; then \
      python3 tools/setup.py --compile --no-envoy \
        $([ "$ALLOW_SUBSTITUTE_RUNTIME" != true ] || echo --allow-substitute-runtime); \
    fi
COPY deno.json deno.lock main.ts probe.ts operator.ts ./
COPY lib lib
COPY tools tools
RUN "$TOOLS_DIR/bin/deno" run --allow-all --quiet tools/image_root.ts /image \
      $([ "$ALLOW_SUBSTITUTE_RUNTIME" != true ] || echo --allow-substitute-runtime)

FROM scratch AS system
COPY --from=build /image/system/ /

# The fleet operator has a separate image: docker build --target operator -t epochd-operator .
FROM ${BASE_IMAGE} AS operator
COPY --from=build /image/operator/ /
USER 65532:65532
ENTRYPOINT ["/usr/local/lib/epochd/epochd-operator"]

FROM ${BASE_IMAGE}
COPY --from=build /image/program/ /
USER 65532:65532
ENTRYPOINT ["/usr/local/lib/epochd/epochd"]
CMD ["--help"]
