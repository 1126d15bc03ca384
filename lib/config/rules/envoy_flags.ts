/**
 * The command-line flags of Envoy 1.38 to 1.40: which take a value, and which are reserved for epochd.
 *
 * @module
 */

export interface EnvoyFlag {
  readonly takesValue: boolean;
  readonly repeatable?: boolean;
  /** The long form of a short flag, such as `--log-level` for `-l`. */
  readonly alias?: string;
  /**
   * Set if users may not pass the flag, because epochd sets it or it breaks hot restart. The text completes "expected
   * ..." in the error message.
   */
  readonly reserved?: string;
}

const useInstead = (flag: string) => `epochd's own ${flag}`;
const forbidden = (reason: string) => `no such flag: ${reason}`;

const SWITCHES = [
  "--allow-unknown-fields",
  "--allow-unknown-static-fields",
  "--cpuset-threads",
  "--enable-core-dump",
  "--enable-fine-grain-logging",
  "--enable-mutex-tracing",
  "--ignore-unknown-dynamic-fields",
  "--log-format-escaped",
  "--log-stacktrace-single-entry",
  "--reject-unknown-dynamic-fields",
  "--skip-deprecated-logs",
];

const VALUES = [
  "--admin-address-path",
  "--base-id-path",
  "--component-log-level",
  "--config-yaml",
  "--disable-extensions",
  "--drain-strategy",
  "--file-flush-interval-msec",
  "--file-flush-min-size-kb",
  "--local-address-ip-version",
  "--log-format",
  "--log-path",
  "--service-cluster",
  "--service-node",
  "--service-zone",
  "--socket-mode",
];

const RESERVED: Readonly<Record<string, readonly [takesValue: boolean, reserved: string]>> = {
  "-c": [true, useInstead("--envoy-config")],
  "--config-path": [true, useInstead("--envoy-config")],
  "--base-id": [true, useInstead("--base-id")],
  "--concurrency": [true, useInstead("--concurrency")],
  "--drain-time-s": [true, useInstead("--drain-time")],
  "--parent-shutdown-time-s": [true, useInstead("--parent-shutdown-time")],
  "--restart-epoch": [true, forbidden("epochd numbers the epochs")],
  "--mode": [true, forbidden("epochd runs Envoy in serve mode and validates the bootstrap itself")],
  "--use-dynamic-base-id": [false, useInstead("--base-id")],
  "--disable-hot-restart": [false, forbidden("epochd requires hot restart")],
  "--skip-hot-restart-on-no-parent": [false, forbidden("epochd-relay is always there as the parent")],
  "--skip-hot-restart-parent-stats": [false, forbidden("counters must continue across a handoff")],
  "--socket-path": [true, forbidden("epochd gives each epoch private hot restart sockets")],
  "--hot-restart-version": [false, forbidden("it prints and exits")],
  "--version": [false, forbidden("it prints and exits")],
  "--help": [false, forbidden("it prints and exits")],
  "-h": [false, forbidden("it prints and exits")],
};

export const ENVOY_FLAGS: Readonly<Record<string, EnvoyFlag>> = {
  ...Object.fromEntries(SWITCHES.map((flag) => [flag, { takesValue: false }])),
  ...Object.fromEntries(VALUES.map((flag) => [flag, { takesValue: true }])),
  ...Object.fromEntries(
    Object.entries(RESERVED).map(([flag, [takesValue, reserved]]) => [flag, { takesValue, reserved }]),
  ),
  "-l": { takesValue: true, alias: "--log-level" },
  "--log-level": { takesValue: true },
  "--stats-tag": { takesValue: true, repeatable: true },
};
