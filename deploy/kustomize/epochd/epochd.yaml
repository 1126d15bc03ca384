services:
  envoy:
    envoy_path: /usr/local/bin/envoy
    envoy_config: /etc/envoy/envoy.yaml
    base_id: 1
    watch_files: true
    # An old epoch exits when it is empty, or else a few seconds before this time is over.
    grace_period: 60s
    ready_marker: /run/epochd/ready
    state_dir: /run/epochd/state
api:
  socket: /run/epochd/api/api.sock
  # ConfigMap mounts are read-only, so a change made through the API lasts only until the file is reloaded.
  persist: false
