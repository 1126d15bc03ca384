/**
 * The tests with real processes that `make test` runs: the main path and the main failure of each feature. `make
 * test-system` runs all tests of these files, and the files that are not listed.
 *
 * Each key is a file below tests/. Each value lists parts of test names, and a part that matches no test fails the run.
 * `make test` must stay within ten minutes on two cores, so add a variant of a listed test to its file, but not here.
 *
 * @module
 */

/** Matches every test of a file. */
const ALL = [""];

export const SMOKE_TESTS: Readonly<Record<string, readonly string[]>> = {
  // Start, handoff and stop
  "integration/handoff_test.ts": [
    "SIGHUP hot restarts Envoy",
    "SIGTERM drains Envoy",
    "shutdown cuts an open stream",
    "SIGUSR1 makes every epoch reopen",
    "epochd exits with 1 and removes the ready marker",
    "killing epochd also ends Envoy",
  ],
  "integration/features/features_test.ts": ["Envoy 1.40.2 hot restarts"],
  "integration/envoy_arguments_test.ts": ["Envoy runs from the validated snapshot"],
  "integration/operations/certificates_test.ts": ["without watch_files"],
  "integration/ready_test.ts": ["the ready marker appears at LIVE", "the ready marker goes stale"],
  "integration/triggers/coalescing_test.ts": ["edits made while the successor initialises", "at max_draining_epochs"],
  "integration/triggers/draining_test.ts": ["--pre-drain-delay fails health checks"],
  "integration/push/cold_restart_test.ts": ["restart --cold switches", "restart --cold rolls back"],

  // Draining epochs and the relay
  "integration/draining/generations_test.ts": ["Envoy 1.40.2: ten changes"],
  "integration/draining/emptiness_test.ts": ["Envoy 1.40.2: streams and TCP proxy connections"],
  "integration/draining/unsent_test.ts": ["a slow upstream gets the whole upload"],
  "integration/inherited_sockets_test.ts": ["a socket option can be removed"],
  "integration/admin_state_test.ts": ["a failed health check and runtime overrides"],
  "integration/draining/limits_test.ts": ["an epoch is cut at parent_shutdown_time"],
  "integration/draining/stats_test.ts": ["Envoy 1.40.2: a sink counts each request once"],
  "integration/draining/udp_test.ts": ["Envoy 1.40.2: with a UDP listener"],
  "integration/relay/forwarder_test.ts": ALL,
  "integration/relay/protocol_test.ts": ALL,

  // The admin interface
  "integration/private_admin_test.ts": ["a TCP admin address answers every request"],
  "integration/admin_address_test.ts": ["a handoff changes the admin address to one that overlaps it"],
  "integration/bootstrap_syntax_test.ts": ["comma.conf"],

  // Refused changes
  "integration/validate_test.ts": ["validate accepts", "validate prints", "validate reports", "validate exits"],
  "integration/faults/bootstrap_test.ts": ["a bootstrap with a YAML error"],
  "integration/faults/addresses_test.ts": ["a bootstrap refused for a port in use"],
  "integration/faults/resources_test.ts": ["an invalid RDS file"],
  "integration/faults/stuck_test.ts": ["a successor stuck on an unresponsive control plane"],
  "integration/faults/successor_check_test.ts": ["a successor that reads an emptied LDS file"],
  "integration/faults/xds_test.ts": ["a restart is refused while", "listeners all come from ADS"],
  "integration/segment_removed_test.ts": ["after the shared memory segment is deleted"],

  // Crashes and hangs of Envoy and of epochd
  "integration/faults/crash_test.ts": ["killed while three epochs drain", "crashes exceed crash_budget"],
  "integration/faults/hang_test.ts": ["on_hang kill: a paused serving epoch"],
  "integration/health_test.ts": ["a paused main thread", "a change that blocks all workers"],
  "integration/faults/external_drain_test.ts": ["/healthcheck/fail"],
  "integration/epochd_killed_test.ts": ["a hung Envoy does not stay"],

  // Probation and rollback
  "integration/probation/bad_changes_test.ts": ["a total outage is rolled back"],
  "integration/probation/good_changes_test.ts": ["a change passes although a mirror fails"],
  "integration/rollback/rollback_test.ts": ["an edit of the bootstrap stays rolled back"],

  // The desired plan
  "integration/desired/requests_test.ts": ["a rollback supersedes a queued restart"],
  "integration/desired/refusals_test.ts": ["status --check is critical"],
  "integration/desired/binaries_test.ts": ["after a restart of epochd, a rollback restores"],

  // Configuration
  "integration/config/watch_test.ts": ["a ConfigMap update", "a deleted bootstrap"],
  "integration/config/named_files_test.ts": ["a changed file triggers a handoff"],
  "integration/config/config_test.ts": ["a service is added and removed", "a change to a static setting is refused"],
  "integration/config/bad_input_test.ts": ["a bootstrap with a syntax error", "a missing or unknown command"],

  // New binaries of Envoy and of epochd
  "integration/push/upgrade_test.ts": ["--watch-binary upgrades", "without --watch-binary a new binary"],
  "integration/push/probation_test.ts": ["a pushed binary is rolled back if it crashes"],
  "integration/push/push_test.ts": ["push is refused"],
  "compiled/upgrade_test.ts": ["upgrade --no-install"],
  "compiled/upgrade_refused_test.ts": ["an invalid bootstrap aborts the upgrade"],

  // Pods, slots and other supervisors
  "integration/pods/roll_test.ts": ALL,
  "integration/pods/flock_test.ts": ALL,
  "integration/pods/pod_state_test.ts": ALL,
  "integration/pods/deleted_pod_test.ts": ["the draining old pod takes over again", "the replacement of a deleted pod"],
  "integration/pods/slots_test.ts": ["slots take over from each other", "a takeover by a slot whose Envoy cannot run"],
  "integration/migrating_test.ts": ["takes over from a plain Envoy", "after a failed takeover"],

  // Launchers
  "integration/drop_in_test.ts": ["a serving drop-in matches Envoy", "the drop-in hot restarts with --config-yaml"],
  "integration/piped_bootstrap_test.ts": ["with standard input"],
  "integration/quit_test.ts": ["/quitquitquit while one epoch serves"],
  "compiled/envoy_link_test.ts": ALL,

  // Fleets
  "integration/fleet/gate_test.ts": ["an edit waits until the approval file"],

  // Commands, API and telemetry
  "integration/commands_test.ts": [
    "status lists the serving and the draining epoch",
    "restart --wait returns while the old epoch drains",
    "restart --wait exits with 1",
    "a first start that fails on a listener's address",
  ],
  "integration/exit_codes_test.ts": ["the README's commands", "a restart after an edit joins", "a start with a typo"],
  "integration/api_tcp_test.ts": ["the audit log records TCP requests", "metrics.listen serves handoff metrics"],
  "integration/observe/observe_test.ts": [
    "metrics count the first start",
    "history records a handoff's caller",
    "events prints past events",
  ],
  "integration/observe/envoy_metrics_test.ts": ["scrapes return the serving epoch's metrics"],
  "integration/observe/doctor_test.ts": ["doctor lists its checks", "doctor reports a stale INITIALIZING flag"],

  // The compiled executables
  "integration/compiled_test.ts": ["SIGUSR1 reopens Envoy's logs"],
  "compiled/chroot_test.ts": ALL,
  "compiled/default_paths_test.ts": ["need no path flags for an ordinary user"],
  "compiled/deno_differences_test.ts": ALL,
  "compiled/install_test.ts": ["an installed copy runs", "install reports the path of a directory"],
  "compiled/probe_test.ts": ["epochd-probe passes every case"],
  "compiled/runtime_test.ts": ALL,

  // Faults that need a fake Envoy, and the modules that start or signal processes
  "process/epoch_test.ts": ["the first epoch never becomes LIVE", "a serving epoch whose admin hangs"],
  "process/stopping_test.ts": ["SIGTERM kills a stuck successor"],
  "process/preflight_test.ts": ["a hanging validator", "a binary with another hot restart version"],
  "process/notify_test.ts": ["a NOTIFY_SOCKET that is a path", "WATCHDOG=1 is sent only while"],
  "process/output_test.ts": ["a stderr pipe that is full and never read"],
  "process/second_supervisor_test.ts": ["takes over a shared API socket path"],
  "process/api_socket_test.ts": ALL,
  "process/log_file_test.ts": ALL,
  "process/adapters/preflight/checks_test.ts": ALL,
  "process/adapters/preflight/preflight_test.ts": ALL,
  "process/adapters/processes/child_process_test.ts": ALL,
  "process/adapters/processes/direct_child_test.ts": ALL,
  "process/adapters/system/run_with_timeout_test.ts": ALL,
  "process/adapters/system/client_credentials_test.ts": ALL,
  "process/adapters/system/signals_test.ts": ALL,

  // The test runner
  "process/flaky_files_test.ts": ALL,
  "process/test_runner_test.ts": ALL,

  // Attacks
  "compiled/hostile_socket_test.ts": ALL,
  "attacks/hot_restart_sockets_test.ts": ["block a handoff by default"],
  "attacks/identity_test.ts": ALL,
  "attacks/connection_flood_test.ts": ["a connection flood leaves enough file descriptors"],
  "attacks/secret_leak_test.ts": ALL,
  "attacks/state_dir_test.ts": ["root refuses a state directory"],
  "attacks/stolen_key_test.ts": ["an admin key cannot disable or bypass signature checks"],
  "attacks/tls_test.ts": ["replacing the client CA"],
};
