# Shares the node's /dev/shm with a supervisor other than epochd.
hostNetwork: true
hotRestart:
  crossPod: true
  stateHostPath: /run/envoy-supervisor
  shmHostPath: /dev/shm
shareProcessNamespace: false
