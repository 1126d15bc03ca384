# A fleet managed by the operator, with two slots in each pod.
hotRestart: { slots: true }
metrics:
  enabled: true
  tls: { secretName: edge-api-tls }
  keys: { secretName: edge-api-keys }
operator:
  enabled: true
  mayDeletePods: true
  api: { serverName: epochd.edge.example, key: { secretName: edge-operator } }
  nodeSelector: { pool: system }
  tolerations: [{ key: system, operator: Exists }]
  affinity:
    nodeAffinity:
      requiredDuringSchedulingIgnoredDuringExecution:
        nodeSelectorTerms: [{ matchExpressions: [{ key: edge, operator: DoesNotExist }] }]
