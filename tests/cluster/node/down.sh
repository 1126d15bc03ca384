#!/bin/bash
# Stops everything that up.sh started, including pods, by killing pid 1 of each node's namespace. Removes the cluster's
# state (images, etcd, logs) unless KEEP=1 is set. The binaries from install.sh are kept.
set -uo pipefail
here=$(cd "$(dirname "$0")" && pwd)
. "$here/versions.sh"
stop_node() {
  local outer init
  outer=$(cat "$RUN/ns.pid" 2>/dev/null)
  init=$([ -z "$outer" ] || first_child "$outer")
  if [ -n "$init" ] && [ "$(cat "/proc/$init/comm")" = pause ]; then
    kill -KILL "$init" # the kernel kills all other processes in the namespace
    for _ in $(seq 100); do kill -0 "$outer" 2>/dev/null || break; sleep .1; done
  fi
  ip netns del "$NETNS" 2>/dev/null
  rm -f "$RUN"/*.pid "$RUN/ns.ready"
}
for folder in "$CLUSTER_DIR"/node[2-9]; do
  [ ! -d "$folder" ] || (
    export CLUSTER_NODE=${folder##*/}
    . "$here/versions.sh"
    stop_node
  )
done
stop_node
[ ! -e "$RUN/sysctl.saved" ] || sysctl -q -p "$RUN/sysctl.saved"
for _ in $(seq 5); do
  find /sys/fs/cgroup -depth -type d \( -path '*/kubepods*' -o -name 'epochd-node[2-9]' \) -exec rmdir {} + 2>/dev/null
  [ -n "$(find /sys/fs/cgroup -type d \( -name kubepods -o -name 'epochd-node[2-9]' \) -print -quit)" ] || break
  sleep .2
done
rm -f "$RUN/kept"
[ "${KEEP-}" = 1 ] || rm -rf "$CLUSTER_DIR"/{etcd,kubelet,cni,containerd,containerd-state,run,log,opt,node[2-9]}
exit 0
