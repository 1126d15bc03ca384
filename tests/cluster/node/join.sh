#!/bin/bash
# join.sh NODE IMAGE.tar...: adds a node (node2 to node9) to the cluster started by up.sh and waits until it is Ready. A
# veth pair connects it to node1, which routes between all nodes and their pods.
set -euo pipefail
export CLUSTER_NODE=$1
shift
here=$(cd "$(dirname "$0")" && pwd)
. "$here/versions.sh"
. "$here/node.sh"
start_namespaces
hub=epochd-cluster
ip link add "$NODE" netns $hub type veth peer name node1 netns "$NETNS"
ip -n $hub link set "$NODE" up
ip -n "$NETNS" link set node1 up
ip -n $hub route add "$NODE_IP" dev "$NODE" src $API_IP
ip -n $hub route add "$(pod_subnet)" via "$NODE_IP" dev "$NODE" src $API_IP
ip -n "$NETNS" route add $API_IP dev node1 src "$NODE_IP"
ip -n "$NETNS" route add default via $API_IP dev node1 src "$NODE_IP"
start_containerd
"$here/load.sh" "$@"
start_kubelet
start_kube_proxy
wait_for_node
