/**
 * Builds the command line and the environment for an Envoy process.
 *
 * @module
 */

import { groupArgsIntoFlags, hasFlag } from "../../config/rules/envoy_args.ts";
import { decodeFlags, type Inputs } from "../../core/model/inputs.ts";

/** The settings that become Envoy command-line flags. They do not depend on the restart epoch. */
export interface EpochFlags {
  readonly baseId: number;
  readonly concurrency: number;
  /** Rounded down to whole seconds on the command line, because Envoy accepts no fractions. */
  readonly drainTimeMs: number;
  readonly parentShutdownTimeMs: number;
  /** The user's extra Envoy arguments, passed through unchanged. The configuration layer has validated them. */
  readonly userArgs: readonly string[];
}

/**
 * Builds Envoy's arguments for one epoch, without the program name. None of them can conflict with a bootstrap, as
 * `--log-format` would with `application_log_config`.
 */
export function buildEpochArgs(flags: EpochFlags, epoch: number, bootstrapPath: string, socketPath: string): string[] {
  const args = ["-c", toReadablePath(bootstrapPath), "--restart-epoch", String(epoch), ...buildCommonArgs(flags)];
  args.push("--socket-path", socketPath);
  if (!hasFlag(flags.userArgs, "--socket-mode")) args.push("--socket-mode", "600");
  // At its default level, every epoch prints more than a hundred lines about its extensions.
  if (!["-l", "--log-level"].some((flag) => hasFlag(flags.userArgs, flag))) args.push("--log-level", "warning");
  return [...args, ...flags.userArgs];
}

/**
 * Returns the environment variables for an epoch. RESTART_EPOCH is set as by Envoy's hot-restarter.py, since wrapper
 * scripts and bootstraps read it.
 */
export function buildEpochEnv(epoch: number): Record<string, string> {
  return { RESTART_EPOCH: String(epoch) };
}

/**
 * Builds the arguments for `envoy --mode validate`. They match those of a real start, except that the user's logging
 * flags are replaced so that the error can be read from stderr.
 */
export function buildValidateArgs(flags: EpochFlags, bootstrapPath: string): string[] {
  const loggingFlags = new Set([
    "--log-path",
    "--log-format",
    "--log-format-escaped",
    "-l",
    "--log-level",
    "--component-log-level",
  ]);
  const kept = groupArgsIntoFlags(flags.userArgs).filter((item) => !loggingFlags.has(item.flag)).flatMap((item) =>
    item.items
  );
  return [
    "--mode",
    "validate",
    "-c",
    toReadablePath(bootstrapPath),
    ...buildCommonArgs(flags),
    "-l",
    "warning",
    ...kept,
  ];
}

/** Serializes all Envoy arguments except the epoch number and the bootstrap path, for use in cache keys. */
export function serializeEnvoyFlags(flags: EpochFlags): string {
  return JSON.stringify([...buildCommonArgs(flags), ...flags.userArgs]);
}

/**
 * Returns a path under which Envoy reads a snapshot in /dev/shm. Envoy 1.38.3 refuses every path in /dev except those
 * that start with /dev/fd/, which is a link to /proc/self/fd. 1.39.3 and later also accept /dev/shm.
 */
function toReadablePath(path: string): string {
  return path.startsWith("/dev/shm/") ? `/dev/fd/../root${path}` : path;
}

function buildCommonArgs(flags: EpochFlags): string[] {
  return [
    ...["--base-id", String(flags.baseId), "--concurrency", String(flags.concurrency)],
    ...["--drain-time-s", String(Math.floor(flags.drainTimeMs / 1000))],
    ...["--parent-shutdown-time-s", String(Math.floor(flags.parentShutdownTimeMs / 1000))],
  ];
}

/** Returns the flags of a plan's Envoy, given those that are the same in every epoch. */
export function buildEpochFlags({ flags }: Inputs, fixed: Pick<EpochFlags, "baseId" | "concurrency">): EpochFlags {
  const { envoyArgs: userArgs, drainTimeMs, parentShutdownTimeMs } = decodeFlags(flags);
  return { ...fixed, drainTimeMs, parentShutdownTimeMs, userArgs };
}
