# A PodMonitor with hostNetwork and surge, where the pod declares no port.
hostNetwork: true
hotRestart: { crossPod: true, surge: true }
metrics:
  enabled: true
  address: "[::]"
  port: 9910
  tls: { secretName: edge-api-tls, certKey: chain.pem, keyKey: key.pem }
  keys: { secretName: edge-api, key: hashes }
  podMonitor:
    enabled: true
    labels: { release: prometheus }
    interval: 15s
    authorization: { secretName: edge-api, key: prometheus }
    tlsConfig:
      ca: { secret: { name: edge-api-tls, key: ca.crt } }
      serverName: epochd.edge.test
