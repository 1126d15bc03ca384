# Functions that start the components of a node, in the order in which they are called. Sourced by up.sh and join.sh.
# Each node has its own network, mount, pid and UTS namespaces, so killing its pid 1 removes all its pods and mounts.

# Creates the node's namespaces, with the pause program as pid 1. The node gets a private /run and /dev/shm for hostPath
# volumes, and a private /var/lib/kubelet, where kubelet looks for device plugins regardless of --root-dir.
start_namespaces() {
  mkdir -p "$RUN" "$LOG" "$NODE_DIR"/{kubelet,cni,containerd,containerd-state} /var/lib/kubelet
  ip netns add "$NETNS"
  ip -n "$NETNS" link set lo up
  ip -n "$NETNS" addr add "$NODE_IP/32" dev lo
  in_net sysctl -q -w net.ipv4.ip_forward=1
  local inside="mount --make-rshared / && mount -t tmpfs run /run && mkdir /run/netns && mount -t tmpfs shm /dev/shm"
  inside="$inside && mount -t tmpfs kubelet /var/lib/kubelet && hostname $NODE"
  setsid nsenter --net="/run/netns/$NETNS" unshare --mount --pid --uts --fork --kill-child --mount-proc --propagation private \
    sh -c "$inside && touch '$RUN/ns.ready' && exec '$IMG/pause'" >"$LOG/ns.log" 2>&1 </dev/null &
  echo $! >"$RUN/ns.pid"
  wait_for 60 "the namespaces of $NODE" test -e "$RUN/ns.ready"
}

start_containerd() {
  cat >"$NODE_DIR/cni/10-test.conflist" <<J
{"cniVersion":"0.4.0","name":"test","plugins":[
 {"type":"ptp","ipMasq":false,"ipam":{"type":"host-local","dataDir":"$RUN/cni-ipam","ranges":[[{"subnet":"$(pod_subnet)"}]],"routes":[{"dst":"0.0.0.0/0"}]}},
 {"type":"portmap","capabilities":{"portMappings":true}}]}
J
  cat >"$NODE_DIR/containerd.toml" <<T
version = 2
root = "$NODE_DIR/containerd"
state = "$NODE_DIR/containerd-state"
disabled_plugins = ["io.containerd.snapshotter.v1.aufs","io.containerd.snapshotter.v1.btrfs","io.containerd.snapshotter.v1.devmapper","io.containerd.snapshotter.v1.zfs"]
[grpc]
  address = "$CONTAINERD_SOCKET"
[plugins."io.containerd.internal.v1.opt"]
  path = "$NODE_DIR/opt"
[plugins."io.containerd.grpc.v1.cri"]
  sandbox_image = "localhost/pause:1"
  stream_server_address = "127.0.0.1"
  disable_apparmor = true
  # Without CAP_SYS_RESOURCE, runc cannot set oom_score_adj to -998.
  restrict_oom_score_adj = true
[plugins."io.containerd.grpc.v1.cri".cni]
  bin_dir = "/usr/lib/cni"
  conf_dir = "$NODE_DIR/cni"
[plugins."io.containerd.grpc.v1.cri".containerd.runtimes.runc]
  runtime_type = "io.containerd.runc.v2"
[plugins."io.containerd.grpc.v1.cri".containerd.runtimes.runc.options]
  SystemdCgroup = false
T
  part containerd containerd --config "$NODE_DIR/containerd.toml"
}
pod_subnet() { echo "10.244.$((${NODE#node} - 1)).0/24"; }

start_kubelet() {
  cat >"$NODE_DIR/kubelet.yaml" <<Y
apiVersion: kubelet.config.k8s.io/v1beta1
kind: KubeletConfiguration
address: $NODE_IP
healthzBindAddress: 127.0.0.1
cgroupDriver: cgroupfs
cgroupRoot: $(cgroup_root)
failCgroupV1: false
failSwapOn: false
containerRuntimeEndpoint: unix://$CONTAINERD_SOCKET
authentication: {anonymous: {enabled: false}, webhook: {enabled: false}, x509: {clientCAFile: $PKI/ca.crt}}
authorization: {mode: AlwaysAllow}
tlsCertFile: $PKI/$NODE-server.crt
tlsPrivateKeyFile: $PKI/$NODE-server.key
resolvConf: ""
# Tests that need DNS run a server at this address.
clusterDNS: [$API_IP]
clusterDomain: cluster.local
volumePluginDir: $RUN/volume-plugins
podLogsDir: $LOG/pods
# Sync often, so that tests see ConfigMap edits quickly. The default is one minute.
syncFrequency: 5s
# Restart crashed containers within a second, instead of backing off for 10 s, 20 s and so on up to 5 min.
featureGates: {KubeletCrashLoopBackOffMax: true}
crashLoopBackOff: {maxContainerRestartPeriod: 1s}
evictionHard: {memory.available: "100Mi", nodefs.available: "1%", imagefs.available: "1%", nodefs.inodesFree: "1%"}
imageGCHighThresholdPercent: 100
imageGCLowThresholdPercent: 99
Y
  part kubelet "$BIN/kubelet" --config="$NODE_DIR/kubelet.yaml" --kubeconfig="$PKI/$NODE.conf" \
    --hostname-override="$NODE" --node-ip="$NODE_IP" --root-dir="$NODE_DIR/kubelet" --cert-dir="$PKI"
}
# Creates and prints a cgroup root for this node. A kubelet kills unknown pods under its root, so nodes cannot share
# one.
cgroup_root() {
  [ "$NODE" != node1 ] || { echo /; return; }
  local hierarchy controller
  if [ -e /sys/fs/cgroup/cgroup.controllers ]; then
    for controller in $(cat /sys/fs/cgroup/cgroup.controllers); do
      echo "+$controller" 2>/dev/null >/sys/fs/cgroup/cgroup.subtree_control || true
    done
    mkdir -p "/sys/fs/cgroup/epochd-$NODE"
  else
    for hierarchy in /sys/fs/cgroup/*/; do mkdir -p "$hierarchy/epochd-$NODE"; done
  fi
  echo "/epochd-$NODE"
}

start_kube_proxy() {
  # Leave the size of the conntrack table alone, because it applies to the whole machine.
  part kube-proxy "$BIN/kube-proxy" --kubeconfig="$KUBECONFIG" --hostname-override="$NODE" --proxy-mode=iptables \
    --cluster-cidr=10.244.0.0/16 --conntrack-max-per-core=0
}

wait_for_node() {
  wait_for 180 "$NODE to register" k get node "$NODE"
  wait_for 180 "$NODE to be Ready" k wait --for=condition=Ready "node/$NODE" --timeout=1s
  wait_for 60 "kube-proxy of $NODE" in_net curl -sk --noproxy '*' --max-time 1 https://10.96.0.1
  alive containerd kubelet kube-proxy
}
