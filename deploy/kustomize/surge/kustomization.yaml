# Starts a node's new pod while the old one still runs. Add it only once every pod runs with `epochd` and `cross-pod`.
apiVersion: kustomize.config.k8s.io/v1alpha1
kind: Component

patches:
  - path: workload.yaml
    target:
      group: apps
      kind: DaemonSet
      labelSelector: epochd/inject=true
