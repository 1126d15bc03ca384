resources: [workload.yaml]
components: [../../../../deploy/kustomize/epochd]
# Override the settings with a patch, because generators run before components.
patches:
  - path: settings.yaml
