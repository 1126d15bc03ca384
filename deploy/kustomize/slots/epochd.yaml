services:
  envoy:
    envoy_path: /usr/local/bin/envoy
    envoy_config: /etc/envoy/envoy.yaml
    base_id: 1
    drain_time: 10s
    parent_shutdown_time: 15s
    # A rollback must wait for the other slot's old epoch to exit, so let it exit as soon as its last connection closes.
    drain: until_empty
    grace_period: 60s
    ready_marker: /run/epochd/ready
    state_dir: /run/epochd/state
api:
  socket: /run/epochd/api/api.sock
  # ConfigMap mounts are read-only, so a change made through the API lasts only until the file is reloaded.
  persist: false
