// Owns: what a binary says about itself and about a bootstrap, run once for each content. Must not: start an epoch.

import type { Plan } from "../../core/model/epoch.ts";
import { TaskQueue } from "../../base/task_queue.ts";
import { type Refusal, refusal } from "../../core/model/refusal.ts";
import { type Ran, type Run, runBounded } from "../processes/bounded_run.ts";
import { argsIdentity, type EpochFlags, validateArgs } from "./argv.ts";
import { maskerOf, oneLine, statedReason } from "../reasons/stated_reason.ts";
import { execRefusal } from "../processes/child_process.ts";

const SIGKILLED = 137;

/** Of all services: a change that concerns a thousand of them would start a thousand Envoys of 40 MB. */
const AT_ONCE = 16;

export type Printed =
  | { readonly kind: "printed"; readonly version: string }
  | { readonly kind: "refused"; readonly refusal: Refusal };

export interface EnvoyChecksOptions {
  readonly versionTimeoutMs?: number;
  readonly validateTimeoutMs?: number;
  /** Verdicts that are kept: good ones are cheap to find again, bad ones are asked for again and again. */
  readonly kept?: number;
}

export class EnvoyChecks {
  readonly #versions: Remembered<Printed>;
  readonly #verdicts: Remembered<Refusal | undefined>;
  readonly #runs = new TaskQueue(AT_ONCE);

  constructor(private readonly options: EnvoyChecksOptions = {}) {
    this.#versions = new Remembered(options.kept ?? 64);
    this.#verdicts = new Remembered(options.kept ?? 64);
  }

  /** What `--hot-restart-version` prints, for example `11.104`. */
  async hotRestartVersion(plan: Pick<Plan, "binaryPath" | "binaryDigest">, signal: AbortSignal): Promise<Printed> {
    return (await this.#versions.get(plan.binaryDigest, signal, (ended) => this.#askVersion(plan.binaryPath, ended)))
      .value;
  }

  /** The verdict of `--mode validate` with the flags of an epoch; `files` is the state of the files that the bootstrap names. */
  async validate(
    plan: Plan,
    flags: EpochFlags,
    files: string,
    signal: AbortSignal,
  ): Promise<{ readonly refusal: Refusal | undefined; readonly cached: boolean }> {
    const key = [plan.binaryDigest, plan.bootstrapDigest, argsIdentity(flags), files].join("\n");
    const { value, cached } = await this.#verdicts.get(key, signal, (ended) => this.#askValidate(plan, flags, ended));
    return { refusal: value, cached };
  }

  async #askVersion(path: string, signal: AbortSignal): Promise<Final<Printed>> {
    const timeoutMs = this.options.versionTimeoutMs ?? 5000;
    const ran = await this.#runs.run(() => runWhenWritten(path, ["--hot-restart-version"], { timeoutMs, signal }));
    const no = (name: Refusal, final: boolean): Final<Printed> => ({
      value: { kind: "refused", refusal: name },
      final,
    });
    const call = `run ${path} --hot-restart-version`;
    switch (ran.kind) {
      case "failed":
        return no(execRefusal(path, ran.error), false);
      case "timeout":
        return no(refusal("binary_hangs", `${call}: did not end within ${timeoutMs} ms`), false);
      case "aborted":
        return no(refusal("stopping", `${call}: ended before its answer`), false);
      case "ended": {
        // 1.38.3 to 1.40.0 print it on stderr, and warnings before it (cgroup_cpu_util.cc, where cgroup v1 is not as it expects).
        const version = (ran.stdout.trim() || ran.stderr.trim()).split("\n").at(-1)!.trim();
        if (ran.code === 0 && /^\S{1,64}$/.test(version)) return { value: { kind: "printed", version }, final: true };
        const said = oneLine(ran.stderr || ran.stdout) || "nothing";
        return no(
          refusal("spawn_failed", `${call}: ended with ${ran.code} and said ${said}; is it Envoy with hot restart?`),
          true,
        );
      }
    }
  }

  async #askValidate(plan: Plan, flags: EpochFlags, signal: AbortSignal): Promise<Final<Refusal | undefined>> {
    const timeoutMs = this.options.validateTimeoutMs ?? 30_000;
    const args = validateArgs(flags, plan.bootstrapPath);
    const ran = await this.#runs.run(() => runBounded(plan.binaryPath, args, { timeoutMs, signal }));
    switch (ran.kind) {
      case "failed":
        return { value: execRefusal(plan.binaryPath, ran.error), final: false };
      case "timeout":
        return {
          value: refusal("binary_hangs", `run ${plan.binaryPath} --mode validate: did not end within ${timeoutMs} ms`),
          final: false,
        };
      case "aborted":
        return { value: refusal("stopping", "validation was ended before its verdict"), final: false };
      case "ended": {
        if (ran.code === 0) return { value: undefined, final: true };
        if (ran.code === SIGKILLED) {
          const how = "killed by SIGKILL before its verdict, as where memory runs out (see `epochd doctor`)";
          return { value: refusal("spawn_failed", `run ${plan.binaryPath} --mode validate: ${how}`), final: false };
        }
        const said = statedReason(ran.stderr, await maskerOf(plan, flags));
        // It crashed: no verdict that is kept.
        if (ran.code > 128) {
          return {
            value: refusal(
              "bootstrap_invalid",
              `Envoy died with ${ran.code} on validating: ${said}`,
            ),
            final: false,
          };
        }
        return {
          value: refusal(
            "bootstrap_invalid",
            said || `Envoy refused it with exit code ${ran.code}`,
          ),
          final: true,
        };
      }
    }
  }
}

/** ETXTBSY: another process still has the binary open for writing; in a moment it is whole. */
async function runWhenWritten(path: string, args: readonly string[], run: Run): Promise<Ran> {
  for (const started = performance.now();;) {
    const ran = await runBounded(path, args, run);
    const isBusy = ran.kind === "failed" && /os error 26\b/.test(String(ran.error));
    if (!isBusy || performance.now() - started >= run.timeoutMs) return ran;
    await new Promise((resolve) => setTimeout(resolve, 50));
  }
}

interface Final<T> {
  readonly value: T;
  /** False: true today only (a timeout, an abort), not to be remembered. */
  readonly final: boolean;
}

/** Answers by key, each asked for once, also when two ask at the same time. The asking ends when all who wait have given up. */
class Remembered<T> {
  readonly #answers = new Map<string, T>();
  readonly #asking = new Map<
    string,
    { readonly answer: Promise<T>; readonly end: AbortController; waiting: number }
  >();

  constructor(private readonly limit: number) {}

  async get(
    key: string,
    signal: AbortSignal,
    askFor: (ended: AbortSignal) => Promise<Final<T>>,
  ): Promise<{ readonly value: T; readonly cached: boolean }> {
    const known = this.#answers.get(key);
    if (known !== undefined || this.#answers.has(key)) return { value: known as T, cached: true };
    const asked = this.#asking.get(key) ?? this.#start(key, askFor);
    asked.waiting++;
    const leave = () => {
      if (--asked.waiting > 0) return;
      asked.end.abort();
      // A later call starts a new run.
      if (this.#asking.get(key) === asked) this.#asking.delete(key);
    };
    if (signal.aborted) leave();
    signal.addEventListener("abort", leave, { once: true });
    try {
      return { value: await asked.answer, cached: false };
    } finally {
      signal.removeEventListener("abort", leave);
    }
  }

  #start(key: string, askFor: (ended: AbortSignal) => Promise<Final<T>>) {
    const end = new AbortController();
    const answer = askFor(end.signal).then(({ value, final }) => {
      if (this.#asking.get(key) === asked) this.#asking.delete(key);
      if (final) {
        this.#answers.set(key, value);
        for (const oldest of this.#answers.keys()) if (this.#answers.size > this.limit) this.#answers.delete(oldest);
      }
      return value;
    });
    const asked = { answer, end, waiting: 0 };
    this.#asking.set(key, asked);
    return asked;
  }
}
