/**
 * Runs `envoy --hot-restart-version` and `envoy --mode validate`, and caches the results by content.
 *
 * @module
 */

import type { Plan } from "../../core/model/epoch.ts";
import { TaskQueue } from "../../base/task_queue.ts";
import { type Refusal, refusal } from "../../core/model/refusal.ts";
import { type Ran, type Run, runBounded } from "../processes/bounded_run.ts";
import { argsIdentity, type EpochFlags, validateArgs } from "./argv.ts";
import { maskerOf, oneLine, statedReason } from "../reasons/stated_reason.ts";
import { execRefusal } from "../processes/child_process.ts";

const SIGKILLED = 137;

/**
 * The limit on concurrent Envoy check processes across all services. Without it, a change to a thousand services would
 * start a thousand Envoys of 40 MB each.
 */
const AT_ONCE = 16;

/** The output of `envoy --hot-restart-version`, or the refusal if the command failed. */
export type Printed =
  | { readonly kind: "printed"; readonly version: string }
  | { readonly kind: "refused"; readonly refusal: Refusal };

/** Timeouts and cache size of `EnvoyChecks`. */
export interface EnvoyChecksOptions {
  readonly versionTimeoutMs?: number;
  readonly validateTimeoutMs?: number;
  /**
   * The number of results in each cache; default 64. Failures are cached too, because they are the ones that get
   * retried.
   */
  readonly kept?: number;
}

/**
 * Runs an Envoy binary to read its hot restart version or to validate a bootstrap. One instance serves all services.
 */
export class EnvoyChecks {
  readonly #versions: Remembered<Printed>;
  readonly #verdicts: Remembered<Refusal | undefined>;
  readonly #runs = new TaskQueue(AT_ONCE);

  constructor(private readonly options: EnvoyChecksOptions = {}) {
    this.#versions = new Remembered(options.kept ?? 64);
    this.#verdicts = new Remembered(options.kept ?? 64);
  }

  /** Returns the output of `envoy --hot-restart-version`, for example `11.104`. Cached by the binary's digest. */
  async hotRestartVersion(plan: Pick<Plan, "binaryPath" | "binaryDigest">, signal: AbortSignal): Promise<Printed> {
    return (await this.#versions.get(plan.binaryDigest, signal, (ended) => this.#askVersion(plan.binaryPath, ended)))
      .value;
  }

  /**
   * Runs `envoy --mode validate` with the flags of a real start, and returns a refusal if it fails.
   *
   * @param files A fingerprint of the files that the bootstrap refers to. It is part of the cache key.
   */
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
        return no(refusal("binary_hangs", `${call}: did not exit within ${timeoutMs} ms`), false);
      case "aborted":
        return no(refusal("stopping", `${call}: cancelled`), false);
      case "ended": {
        // Envoy 1.38.3 to 1.40.0 print the version on stderr, possibly after warnings (from cgroup_cpu_util.cc, on
        // unexpected cgroup v1 layouts), so take the last line.
        const version = (ran.stdout.trim() || ran.stderr.trim()).split("\n").at(-1)!.trim();
        if (ran.code === 0 && /^\S{1,64}$/.test(version)) return { value: { kind: "printed", version }, final: true };
        const said = oneLine(ran.stderr || ran.stdout) || "nothing";
        return no(
          refusal(
            "spawn_failed",
            `${call}: exited with code ${ran.code} and printed ${said}; is it Envoy with hot restart?`,
          ),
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
          value: refusal("binary_hangs", `run ${plan.binaryPath} --mode validate: did not exit within ${timeoutMs} ms`),
          final: false,
        };
      case "aborted":
        return { value: refusal("stopping", "validation was cancelled"), final: false };
      case "ended": {
        if (ran.code === 0) return { value: undefined, final: true };
        if (ran.code === SIGKILLED) {
          const how = "killed by SIGKILL, possibly because memory ran out (see `epochd doctor`)";
          return { value: refusal("spawn_failed", `run ${plan.binaryPath} --mode validate: ${how}`), final: false };
        }
        const said = statedReason(ran.stderr, await maskerOf(plan, flags));
        // A crash may not be reproducible, so this result is not cached.
        if (ran.code > 128) {
          return {
            value: refusal(
              "bootstrap_invalid",
              `Envoy crashed with exit code ${ran.code} during validation: ${said}`,
            ),
            final: false,
          };
        }
        return {
          value: refusal(
            "bootstrap_invalid",
            said || `Envoy rejected the bootstrap with exit code ${ran.code}`,
          ),
          final: true,
        };
      }
    }
  }
}

/**
 * Runs a program, retrying until the timeout while exec fails with ETXTBSY (another process is still writing the file).
 */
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
  /** False for a transient result, such as a timeout or a cancellation, which must not be cached. */
  readonly final: boolean;
}

/**
 * Caches the results of an async computation by key. Concurrent callers share one computation, which is aborted when
 * all of them have aborted.
 */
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
      // Forget the aborted computation, so that the next caller starts a new one.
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
