// Owns: Envoys that are started by epochd-launch: children of init, so that they outlive this supervisor; and their watch.
// Must not: take the end of a watcher for the end of an Envoy.

import type { ChildSignal } from "../../core/model/effect.ts";
import type { Exit } from "../../core/model/epoch.ts";
import type { ChildProcess } from "../../runtime/service/ports.ts";
import { ownSession } from "../../base/start_directory.ts";
import { followSupervisorEnv } from "../../native/preload/preload.ts";
import { ownChildren, type Starter } from "./child_process.ts";
import { osError } from "../system/libc.ts";
import { signalName } from "../system/signals.ts";
import { isAlive, type LaunchRecords, type ProcessName, signalProcess } from "./launch_records.ts";

/** What epochd-launch ends with beside the errno of an exec (lib/native/launch/launch.c). */
const FIRST_OWN_CODE = 200;
const NO_RECORD = 202;
const DISK_FULL = 203;
/** A watcher that can't be had is asked for again this soon. */
const AGAIN_MS = 250;

/** epochd-launch could not write its record, so it started nothing. */
export class RecordNotWritten extends Error {}

export class Launcher implements Starter {
  constructor(readonly path: string, private readonly records: LaunchRecords) {}

  /** Takes some milliseconds: until the exec of Envoy has worked, or has not. */
  start(path: string, args: readonly string[], env: Readonly<Record<string, string>>, epoch: number): ChildProcess {
    const record = this.records.pathOf(epoch);
    const { code, signal } = new Deno.Command(this.path, {
      args: ["start", record, this.records.wordsOf(epoch), "--", path, ...args],
      env: { ...env },
      ...ownSession(),
    }).outputSync();
    if (signal === null && code > 0 && code < FIRST_OWN_CODE) throw osError(code);
    if (code === NO_RECORD) throw new RecordNotWritten(`${record} can't be written`);
    if (code === DISK_FULL) throw new RecordNotWritten(`${record} can't be written: no space left on device`);
    if (code !== 0) throw new Error(`${this.path} ended with ${signal ?? code}`);
    const launched = this.records.readOne(epoch);
    if (launched === undefined) throw new Error(`${record} does not say what ${this.path} has started`);
    return new LaunchedProcess(launched, this.path);
  }
}

/**
 * Starts Envoy as a child of this process when the launcher cannot write its record, so that a crashed Envoy is
 * restarted on a full disk too. Such an Envoy exits with this supervisor: the next one could not find it without a record.
 */
export function withChildFallback(launcher: Starter, onFallback: (epoch: number, problem: string) => void): Starter {
  return {
    start(path, args, env, epoch) {
      try {
        return launcher.start(path, args, env, epoch);
      } catch (error) {
        if (!(error instanceof RecordNotWritten)) throw error;
        onFallback(epoch, error.message);
        return ownChildren.start(path, args, { ...env, ...followSupervisorEnv() }, epoch);
      }
    },
  };
}

export class LaunchedProcess implements ChildProcess {
  readonly exit: Promise<Exit>;
  #ended = false;

  constructor(private readonly process: ProcessName, private readonly launcher: string) {
    this.exit = this.#watched().then((exit) => {
      this.#ended = true;
      return exit;
    });
  }

  get pid(): number {
    return this.process.pid;
  }

  signal(signal: ChildSignal): boolean {
    return !this.#ended && signalProcess(this.process, signal);
  }

  /** A watcher may be killed as anything may; its word ends the watch, its end does not. */
  async #watched(): Promise<Exit> {
    for (;;) {
      const word = await this.#watch();
      const exit = parseExit(word);
      if (exit !== undefined) return exit;
      if (!isAlive(this.process)) return { code: "unknown" };
      await new Promise((resolve) => setTimeout(resolve, AGAIN_MS));
    }
  }

  async #watch(): Promise<string> {
    try {
      const watcher = new Deno.Command(this.launcher, {
        args: ["watch", String(this.process.pid), String(this.process.startTicks)],
        cwd: "/",
        detached: true,
        // Its end is how a watcher knows that this supervisor has ended.
        stdin: "piped",
        stdout: "piped",
        stderr: "null",
      }).spawn();
      const text = await new Response(watcher.stdout).text();
      await watcher.status;
      await watcher.stdin.close().catch(() => {});
      return text;
    } catch {
      return "";
    }
  }
}

/** The word of a watcher; undefined for one that was cut short. */
export function parseExit(word: string): Exit | undefined {
  if (word === "unknown\n" || word === "gone\n") return { code: "unknown" };
  const match = /^exit (\d{1,10})\n$/.exec(word);
  if (match === null) return undefined;
  // The number is a wait(2) status.
  const status = Number(match[1]);
  const signal = status & 0x7f;
  return signal === 0 ? { code: (status >> 8) & 0xff } : { code: 128 + signal, signal: signalName(signal) };
}
