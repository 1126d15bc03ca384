services:
  envoy:
    envoy_path: /usr/local/bin/envoy
    envoy_config: /etc/envoy/envoy.yaml
    base_id: 1
    watch_files: true
    # Short, because a surge rollout waits for the drain on every node.
    parent_shutdown_time: 20s
    grace_period: 60s
    ready_marker: /run/epochd/ready
    state_dir: /run/epochd/state
    cross_pod: true
    when_superseded: wait
api:
  socket: /run/epochd/api/api.sock
  # ConfigMap mounts are read-only, so a change made through the API lasts only until the file is reloaded.
  persist: false
