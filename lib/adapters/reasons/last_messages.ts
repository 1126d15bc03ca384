// Owns: `last-message-0` to `last-message-2` of a state directory: the reason that an Envoy of this supervisor stated as it ended itself.
// Must not: write them (the library that Envoy is started with does), or fail a start or an exit for the want of one.

import { join } from "node:path";
import { readText } from "../../base/content.ts";
import type { Plan } from "../../core/model/epoch.ts";
import type { EpochFlags } from "../envoy/argv.ts";
import { maskerOf, statedReason } from "./stated_reason.ts";

/** Envoy writes its bare reason before it exits, and a log line before it aborts. Another log line is no reason. */
const ABORT = /^\[.*?\] ((?:panic|assert failure): .*)/s;

export class LastMessages {
  constructor(private readonly stateDir: string, private readonly flagsOf: (plan: Plan) => EpochFlags) {}

  /** Where the epoch that starts now leaves its last message. That of an earlier one goes: the library writes over nothing. */
  begin(epoch: number): string {
    const path = this.#pathOf(epoch);
    remove(path);
    return path;
  }

  /** The reason of an epoch that has ended; undefined where it stated none, or ended without a word (SIGKILL, a crash). */
  async take(epoch: number, plan: Plan): Promise<string | undefined> {
    const path = this.#pathOf(epoch);
    const message = await readText(path).catch(() => "");
    remove(path);
    const reason = message.startsWith("[") ? ABORT.exec(message)?.[1] : message;
    if (reason === undefined || reason.trim() === "") return undefined;
    return statedReason(reason, await maskerOf(plan, this.flagsOf(plan))) || undefined;
  }

  #pathOf(epoch: number): string {
    return join(this.stateDir, `last-message-${epoch % 3}`);
  }
}

function remove(path: string): void {
  try {
    Deno.removeSync(path);
  } catch {
    // There is none.
  }
}
