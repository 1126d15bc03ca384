# Versions, paths, addresses and helper functions of the test cluster. Sourced by the other scripts.
export CONDA_PACKAGES="kubernetes-server=1.34.3 kubernetes-client=1.34.3 kubernetes-helm=3.19.0 etcd=3.4.16"
export CLUSTER_DIR=${CLUSTER_DIR:-${XDG_CACHE_HOME:-$HOME/.cache}/epochd-cluster}
export BIN=$CLUSTER_DIR/bin PKI=$CLUSTER_DIR/pki IMG=$CLUSTER_DIR/img
export KUBECONFIG=$CLUSTER_DIR/admin.conf
export API_IP=10.99.0.1 # address of node1, which runs the control plane

# Per-node settings for $CLUSTER_NODE (default: node1). $CLUSTER_NODES is the number of nodes.
export NODE=${CLUSTER_NODE:-node1}
export NODE_DIR=$CLUSTER_DIR NETNS=epochd-cluster
[ "$NODE" = node1 ] || NODE_DIR=$CLUSTER_DIR/$NODE NETNS=epochd-cluster-$NODE
export RUN=$NODE_DIR/run LOG=$NODE_DIR/log
export NODE_IP=10.99.0.${NODE#node} # a /32 on lo in the namespace $NETNS, which acts as the node's host network
export CONTAINERD_SOCKET=$RUN/containerd.sock

in_net() { nsenter --net="/run/netns/$NETNS" "$@"; }
k() { in_net "$BIN/kubectl" "$@"; }
h() { in_net "$BIN/helm" "$@"; }
node_names() { seq -f node%g "${CLUSTER_NODES:-1}"; }
# Prints the pid of a process's first child, such as the command that unshare or nsenter has started.
first_child() { awk '{print $1}' "/proc/$1/task/$1/children" 2>/dev/null; }
# part NAME COMMAND...: starts a cluster component in the node's namespaces, with a log file and a file with its host
# pid.
part() {
  local name=$1 init outer pid= i
  shift
  # Look up the pid first. Inside the background command, this subshell would be mistaken for the component.
  init=$(first_child "$(cat "$RUN/ns.pid")")
  setsid nsenter -t "$init" --net --mount --pid --uts "$@" >>"$LOG/$name.log" 2>&1 </dev/null &
  outer=$!
  for ((i = 0; i < 250; i++)); do
    pid=$(first_child $outer)
    [ -z "$pid" ] || break
    sleep .02
  done
  echo "$pid" >"$RUN/$name.pid"
}
alive() {
  local name
  for name in "$@"; do
    kill -0 "$(cat "$RUN/$name.pid")" 2>/dev/null || { echo "$name of $NODE died:" >&2; tail -20 "$LOG/$name.log" >&2; exit 1; }
  done
}
# wait_for SECONDS WHAT COMMAND...: retries COMMAND until it succeeds, and exits with the log tails on timeout.
wait_for() {
  local seconds=$1 what=$2 i
  shift 2
  for ((i = 0; i < seconds * 5; i++)); do
    ! "$@" >/dev/null 2>&1 || return 0
    sleep .2
  done
  echo "timed out after $seconds s waiting for $what" >&2
  tail -n 5 "$LOG"/*.log >&2
  exit 1
}
