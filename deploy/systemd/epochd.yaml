# Example /etc/epochd/epochd.yaml for epochd.service. docs/reference/settings.md describes every field.
services:
  envoy:
    envoy_path: /usr/local/bin/envoy
    envoy_config: /etc/envoy/envoy.yaml
    watch_binary: true
    # Applies a renewed certificate, and any other file that the bootstrap names.
    watch_files: true
    # After a crash, new connections wait for the next Envoy. A change that crashes during its probation is undone.
    on_crash: restart
    rollback_on: crash
    # Must be on a file system that allows executing programs. /run is often mounted noexec.
    state_dir: /var/lib/epochd/state
    # Required for `epochd upgrade`, which hands over to a new epochd process on this host.
    cross_pod: true
    # Leaves the default base ID 0 free for another Envoy on this host.
    base_id: 1
    # Keeps a copy of each Envoy that has served, for a rollback, and enables `epochd push`. Changing this or
    # metrics.listen later needs `systemctl restart epochd`.
    binary_dir: /var/lib/epochd/binaries
# metrics:
#   listen: 0.0.0.0:9902
api:
  # /etc is read-only for the unit, so a change made through the API lasts only until the next start.
  persist: false
