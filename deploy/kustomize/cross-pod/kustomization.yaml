# Add this after the `epochd` component to let a new pod take over from the old pod on the same node. It patches
# DaemonSets labelled epochd/inject=true. Finish one normal rollout with it before you add the `surge` component.
apiVersion: kustomize.config.k8s.io/v1alpha1
kind: Component

configMapGenerator:
  - name: epochd
    behavior: merge
    files: [epochd.yaml]

# Rename Envoy's container temporarily so that workload.yaml can match it, as the `epochd` component does.
patches:
  - patch: |
      - { op: move, from: /spec/template/spec/containers/0/name, path: /spec/template/spec/epochdContainer }
      - { op: add, path: /spec/template/spec/containers/0/name, value: epochd-envoy }
    target:
      group: apps
      kind: DaemonSet
      labelSelector: epochd/inject=true
  - path: workload.yaml
    target:
      group: apps
      kind: DaemonSet
      labelSelector: epochd/inject=true
  - patch: |
      - { op: move, from: /spec/template/spec/epochdContainer, path: /spec/template/spec/containers/0/name }
    target:
      group: apps
      kind: DaemonSet
      labelSelector: epochd/inject=true
