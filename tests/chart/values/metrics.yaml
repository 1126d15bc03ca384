# Metrics over https, without any Prometheus Operator resources.
metrics:
  enabled: true
  tls: { secretName: edge-api-tls }
  keys: { secretName: edge-api-keys }
