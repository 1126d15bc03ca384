# hostNetwork without crossPod: each pod is deleted before its replacement starts.
hostNetwork: true
envoy:
  args: [--service-node, $(NODE_NAME), --service-cluster, edge]
