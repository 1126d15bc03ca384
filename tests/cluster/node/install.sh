#!/bin/bash
# Installs Kubernetes, etcd and helm from conda-forge, and links them into $BIN. Does nothing if they are installed.
set -euo pipefail
. "$(dirname "$0")/versions.sh"
mkdir -p "$BIN"
exec 9>"$CLUSTER_DIR/install.lock"
flock 9
programs="etcd helm kube-apiserver kube-controller-manager kube-proxy kube-scheduler kubelet kubectl"
[ "$(cat "$BIN/.stamp" 2>/dev/null)" != "$CONDA_PACKAGES $programs" ] || exit 0
command -v micromamba >/dev/null || { echo "micromamba is missing (see tests/cluster/README.md)" >&2; exit 1; }
rm -rf "$BIN/.stamp" "$CLUSTER_DIR/conda"
micromamba create --quiet --yes --prefix "$CLUSTER_DIR/conda" --override-channels --channel conda-forge $CONDA_PACKAGES
for name in $programs; do
  ln -sf "../conda/bin/$name" "$BIN/$name"
done
echo "$CONDA_PACKAGES $programs" >"$BIN/.stamp"
