import { join } from "node:path";
import { readText } from "../../base/content.ts";
import type { Exit, Plan } from "../../core/model/epoch.ts";
import type { EpochFlags } from "../envoy/argv.ts";
import { explainBootstrapError } from "./envoy_error.ts";
import { stripLogFormat } from "./log_format.ts";

/** Matches the message that Envoy logs before it aborts. Any other log line does not explain the exit. */
const ABORT_MESSAGE = /^(?:panic|assert failure): .*/s;

/**
 * Reads the files `last-message-EPOCH` in the state directory, where a library preloaded into Envoy
 * saves its last write to stderr. A missing file is never an error.
 */
export class LastMessages {
  constructor(private readonly stateDir: string, private readonly getFlags: (plan: Plan) => EpochFlags) {}

  /**
   * Returns the path for a new epoch's last stderr message. Removes any old file, because the preload library does not
   * overwrite.
   */
  removeOldFileAndGetPath(epoch: number): string {
    const path = this.#getPath(epoch);
    removeIfExists(path);
    return path;
  }

  /**
   * Reads and removes the error message of an exited epoch, with secrets masked. Returns undefined if it left none, as
   * after SIGKILL or a crash.
   */
  async consumeExitReason(epoch: number, plan: Plan, { code }: Exit): Promise<string | undefined> {
    const path = this.#getPath(epoch);
    const message = await readText(path).catch(() => "");
    removeIfExists(path);
    // Before it exits with 1, Envoy writes a bare error message, whatever its log format.
    const isBareError = code === 1 && !message.startsWith("[");
    const reason = isBareError ? message : ABORT_MESSAGE.exec(stripLogFormat(message))?.[0];
    if (reason === undefined || reason.trim() === "") return undefined;
    return await explainBootstrapError(reason, plan, this.getFlags(plan)) || undefined;
  }

  #getPath(epoch: number): string {
    return join(this.stateDir, `last-message-${epoch}`);
  }
}

function removeIfExists(path: string): void {
  try {
    Deno.removeSync(path);
  } catch {
    // The file does not exist.
  }
}
