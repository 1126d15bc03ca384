#!/bin/bash
# up.sh IMAGE.tar...: starts a Kubernetes cluster with $CLUSTER_NODES nodes (default: 1) and waits until they are Ready.
# node1 also runs etcd, the API server, the controller manager and the scheduler. The images must include
# localhost/pause:1.
set -euo pipefail
here=$(cd "$(dirname "$0")" && pwd)
. "$here/versions.sh"
. "$here/node.sh"
if [ -e "$RUN/ns.pid" ]; then
  echo "the cluster in $CLUSTER_DIR is running or was not shut down: run $here/down.sh" >&2
  exit 1
fi
mkdir -p "$RUN" "$CLUSTER_DIR/etcd"
# kubelet changes these sysctls for the whole machine. Save them so that down.sh can restore them.
sysctl vm.overcommit_memory kernel.panic kernel.panic_on_oops >"$RUN/sysctl.saved"

start_namespaces
# node1 has no default route, and a connection needs a route before kube-proxy's rules can change its destination.
ip -n $NETNS route add 10.96.0.0/16 dev lo src "$NODE_IP"
start_containerd
# A new watch fails unless the API server's cache learns etcd's latest revision within 3 s. It can request that only
# from etcd 3.4.31 on, so have etcd send it periodically.
part etcd "$BIN/etcd" --experimental-watch-progress-notify-interval=250ms \
  --name e --data-dir "$CLUSTER_DIR/etcd" --unsafe-no-fsync \
  --listen-client-urls http://127.0.0.1:2379 --advertise-client-urls http://127.0.0.1:2379 \
  --listen-peer-urls http://127.0.0.1:2380 --initial-advertise-peer-urls http://127.0.0.1:2380 \
  --initial-cluster e=http://127.0.0.1:2380 --log-level warn
part apiserver "$BIN/kube-apiserver" --etcd-servers=http://127.0.0.1:2379 \
  --bind-address=$API_IP --advertise-address=$API_IP --secure-port=6443 \
  --tls-cert-file="$PKI/apiserver.crt" --tls-private-key-file="$PKI/apiserver.key" --client-ca-file="$PKI/ca.crt" \
  --kubelet-client-certificate="$PKI/apiserver-client.crt" --kubelet-client-key="$PKI/apiserver-client.key" \
  --kubelet-certificate-authority="$PKI/ca.crt" --kubelet-preferred-address-types=InternalIP \
  --service-account-key-file="$PKI/sa.key" --service-account-signing-key-file="$PKI/sa.key" \
  --service-account-issuer=https://kubernetes.default.svc --service-cluster-ip-range=10.96.0.0/16 \
  --authorization-mode=Node,RBAC --allow-privileged=true --anonymous-auth=false
"$here/load.sh" "$@"
wait_for 120 "the API server" k get --raw /readyz
alive apiserver etcd containerd
part kcm "$BIN/kube-controller-manager" --kubeconfig="$PKI/kcm.conf" --bind-address=127.0.0.1 \
  --use-service-account-credentials=true --service-account-private-key-file="$PKI/sa.key" \
  --root-ca-file="$PKI/ca.crt" --leader-elect=false
part sched "$BIN/kube-scheduler" --kubeconfig="$PKI/sched.conf" --bind-address=127.0.0.1 --leader-elect=false

start_kubelet
start_kube_proxy
joins=()
for node in $(node_names | tail -n +2); do
  "$here/join.sh" "$node" "$@" &
  joins+=($!)
done
# Wait for all joins even if one fails, so that nothing is still starting when down.sh runs.
failed=0
for join in "${joins[@]}"; do wait "$join" || failed=1; done
[ $failed = 0 ]
wait_for_node
wait_for 120 "the default service account" k get serviceaccount default
alive etcd apiserver kcm sched
