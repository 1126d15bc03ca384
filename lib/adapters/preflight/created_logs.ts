/**
 * Removes the log files that `envoy --mode validate` creates. If root has validated, the service could not open them.
 *
 * @module
 */

import { existsSync } from "node:fs";
import { readText } from "../../base/content.ts";
import { collectProtoFields } from "../../base/proto_json.ts";
import { resolveFromStartDirectory } from "../../base/start_directory.ts";
import { findFlagValue } from "../../config/rules/envoy_args.ts";
import type { EpochFlags } from "../bootstrap/argv.ts";
import { parseConfigFile } from "../bootstrap/resource_files.ts";
import { parsePrintedMessage } from "../bootstrap/text_proto.ts";
import { errno, libc, toCString } from "../system/libc.ts";
import { type CheckedFiles, EnvoyChecks } from "./checks.ts";

/** The fields of Envoy's API (1.40.2) that name an access log, a TLS key log, or an event log. */
const LOG_FIELDS = ["path", "access_log_path", "event_log_path"];
/** How far a file's mtime can be behind the clock. */
const MTIME_TOLERANCE_MS = 2_000;

/**
 * The checks for a command outside the supervisor. A supervisor keeps such files, because its next Envoy opens them.
 */
export class ChecksWithCleanup extends EnvoyChecks {
  override async validate(...args: Parameters<EnvoyChecks["validate"]>): ReturnType<EnvoyChecks["validate"]> {
    const [plan, flags, , signal] = args;
    const missing = (await this.#listLogPaths(plan, flags, signal)).filter((path) => !existsSync(path));
    const sinceMs = Date.now() - MTIME_TOLERANCE_MS;
    try {
      return await super.validate(...args);
    } finally {
      for (const path of missing) removeIfUnused(path, sinceMs);
    }
  }

  /** The result also has the paths of routes, for which no file appears. */
  async #listLogPaths(plan: CheckedFiles, flags: EpochFlags, signal: AbortSignal): Promise<readonly string[]> {
    const trees = [
      parseConfigFile(await readText(plan.bootstrapPath).catch(() => ""), plan.bootstrapPath),
      parseConfigFile(findFlagValue(flags.userArgs, "--config-yaml") || "{}", ".yaml"),
    ];
    const printed = trees.includes(undefined) ? await this.printBootstrap(plan, flags, signal) : undefined;
    if (typeof printed === "string") trees.push(parsePrintedMessage(printed));
    return LOG_FIELDS.flatMap((field) => collectProtoFields(trees, field))
      .flatMap((path) => typeof path === "string" ? resolveFromStartDirectory(path) : []);
  }
}

function removeIfUnused(path: string, sinceMs: number): void {
  try {
    // Envoy follows a dangling symlink. The other conditions keep such a link from directing root to another file.
    const target = Deno.realPathSync(path);
    const { isFile, size, uid, mtime } = Deno.lstatSync(target);
    const isNew = isFile && size === 0 && uid === Deno.uid() && Number(mtime) >= sinceMs;
    if (isNew && !isOpenElsewhere(target)) Deno.removeSync(target);
  } catch {
    // Envoy has not created it.
  }
}

/** The service may have applied the same bootstrap meanwhile. The kernel grants a write lease only to the sole user. */
function isOpenElsewhere(path: string): boolean {
  const [O_NONBLOCK_CLOEXEC, F_SETSIG, SIGURG, F_SETLEASE, F_WRLCK, EAGAIN] = [0o2004000, 10, 23, 1_024, 1, 11];
  const { open, fcntl, close } = libc();
  const fd = open(toCString(path), O_NONBLOCK_CLOEXEC);
  // The default signal for a broken lease would terminate this process.
  fcntl(fd, F_SETSIG, SIGURG);
  const isOpen = fcntl(fd, F_SETLEASE, F_WRLCK) < 0 && errno() === EAGAIN;
  close(fd);
  return isOpen;
}
