# Each slot has its own metrics port, and the PodMonitor scrapes both.
hotRestart: { slots: true }
metrics:
  enabled: true
  scheme: http
  podMonitor: { enabled: true, labels: { release: prometheus } }
