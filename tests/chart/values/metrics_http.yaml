# Metrics over plain HTTP, which needs no Secret and no API key in the PodMonitor.
metrics:
  enabled: true
  scheme: http
  podMonitor: { enabled: true, labels: { release: prometheus } }
