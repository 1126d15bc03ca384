/**
 * Runs `envoy --hot-restart-version` and `envoy --mode validate`, and caches their successes by content. A failure is
 * not cached, because its cause may be outside the files.
 *
 * @module
 */

import { Buffer } from "node:buffer";
import { constants } from "node:os";
import type { Plan } from "../../core/model/epoch.ts";
import { TaskQueue } from "../../base/task_queue.ts";
import { type Refusal, refusal } from "../../core/model/refusal.ts";
import { type RunOptions, runProgramWithTimeout, type RunResult } from "../system/run_with_timeout.ts";
import { buildValidateArgs, type EpochFlags, serializeEnvoyFlags } from "../bootstrap/argv.ts";
import { collapseWhitespace, explainBootstrapError } from "../reasons/envoy_error.ts";
import { addInvalidElement, extractMergedBootstrap } from "../bootstrap/merged_bootstrap.ts";
import { execErrorToRefusal } from "../processes/child_process.ts";

const SIGKILL_EXIT_CODE = 137;

/**
 * The limit on concurrent Envoy check processes across all services. Without it, a change to a thousand services would
 * start a thousand Envoys of 40 MB each.
 */
const MAX_CONCURRENT_CHECKS = 16;

/** The size limit for a bootstrap as Envoy prints it, which is about three times that of its YAML. */
const MAX_PRINTED_BYTES = 64 * 1024 * 1024;

/** The binary and the bootstrap snapshot on which a check runs. */
export type CheckedFiles = Pick<Plan, "binaryPath" | "binary" | "bootstrapPath" | "bootstrap">;

/** The output of `envoy --hot-restart-version`, or the refusal if the command failed. */
export type HotRestartVersionResult =
  | { readonly kind: "printed"; readonly version: string }
  | { readonly kind: "refused"; readonly refusal: Refusal };

/** Timeouts and cache size of `EnvoyChecks`. */
export interface EnvoyChecksOptions {
  readonly versionTimeoutMs?: number;
  readonly validateTimeoutMs?: number;
  /** The number of results in each cache; default 64. */
  readonly cacheSize?: number;
}

/**
 * Runs an Envoy binary to read its hot restart version or to validate a bootstrap. One instance serves all services.
 */
export class EnvoyChecks {
  readonly #versions: AsyncCache<HotRestartVersionResult>;
  readonly #validations: AsyncCache<Refusal | undefined>;
  readonly #runs = new TaskQueue(MAX_CONCURRENT_CHECKS);

  constructor(private readonly options: EnvoyChecksOptions = {}) {
    this.#versions = new AsyncCache(options.cacheSize ?? 64, ({ kind }) => kind === "printed");
    this.#validations = new AsyncCache(options.cacheSize ?? 64, (refusal) => refusal === undefined);
  }

  /** Returns the output of `envoy --hot-restart-version`, for example `11.104`. Cached by the binary's digest. */
  async readHotRestartVersion(
    plan: Pick<Plan, "binaryPath" | "binary">,
    signal: AbortSignal,
  ): Promise<HotRestartVersionResult> {
    return (await this.#versions.getOrCompute(
      plan.binary,
      signal,
      (abortSignal) => this.#runVersionCommand(plan.binaryPath, abortSignal),
    ))
      .value;
  }

  /**
   * Runs `envoy --mode validate` with the flags of a real start, and returns a refusal if it fails.
   *
   * @param filesFingerprint A fingerprint of the files that the bootstrap refers to. It is part of the cache key.
   * @param explain Turns Envoy's stderr into the refusal's detail, if the bootstrap was generated from other files.
   */
  async validate(
    plan: CheckedFiles,
    flags: EpochFlags,
    filesFingerprint: string,
    signal: AbortSignal,
    explain?: (stderr: string) => string,
  ): Promise<{ readonly refusal: Refusal | undefined; readonly cached: boolean }> {
    const key = [plan.binary, plan.bootstrap, serializeEnvoyFlags(flags), filesFingerprint].join("\n");
    const { value, cached } = await this.#validations.getOrCompute(
      key,
      signal,
      (abortSignal) => this.#runValidateCommand(plan, flags, abortSignal, explain),
    );
    return { refusal: value, cached };
  }

  /**
   * Returns the bootstrap, merged with `--config-yaml`, as Envoy prints it, or undefined if Envoy does not. The text
   * contains secrets and may be large, so it is not cached here.
   */
  async printBootstrap(
    plan: CheckedFiles,
    flags: EpochFlags,
    signal: AbortSignal,
  ): Promise<string | Refusal | undefined> {
    const args = buildValidateArgs({ ...flags, userArgs: addInvalidElement(flags.userArgs) }, plan.bootstrapPath);
    const run = await this.#runInValidateMode(plan.binaryPath, args, signal, MAX_PRINTED_BYTES / 2);
    if ("name" in run) return run;
    // The middle of a longer output has been dropped.
    if (Buffer.byteLength(run.stderr) < MAX_PRINTED_BYTES) {
      return extractMergedBootstrap(run.stderr) ?? checkForCrash(plan.binaryPath, run.code);
    }
    return refusal("bootstrap_invalid", `Envoy prints more than ${MAX_PRINTED_BYTES} bytes for it, epochd's limit`);
  }

  async #runVersionCommand(path: string, signal: AbortSignal): Promise<HotRestartVersionResult> {
    const timeoutMs = this.options.versionTimeoutMs ?? 5000;
    const result = await this.#runs.run(() =>
      runRetryingOnTextFileBusy(path, ["--hot-restart-version"], { timeoutMs, signal })
    );
    const refuse = (refusal: Refusal) => ({ kind: "refused", refusal }) as const;
    const call = `run ${path} --hot-restart-version`;
    switch (result.kind) {
      case "failed":
        return refuse(execErrorToRefusal(path, result.error));
      case "timeout":
        return refuse(refusal("binary_hangs", `${call}: did not exit within ${timeoutMs} ms`));
      case "aborted":
        return refuse(refusal("stopping", `${call}: cancelled`));
      case "ended": {
        // Envoy 1.38.3 to 1.40.0 print the version on stderr, possibly after warnings (from cgroup_cpu_util.cc, on
        // unexpected cgroup v1 layouts), so take the last line.
        const version = (result.stdout.trim() || result.stderr.trim()).split("\n").at(-1)!.trim();
        if (result.code === 0 && /^\S{1,64}$/.test(version)) {
          return { kind: "printed", version };
        }
        const output = collapseWhitespace(result.stderr || result.stdout) || "nothing";
        return refuse(
          refusal(
            "spawn_failed",
            `${call}: exited with code ${result.code} and printed ${output}; is it Envoy with hot restart?`,
          ),
        );
      }
    }
  }

  async #runValidateCommand(
    plan: CheckedFiles,
    flags: EpochFlags,
    signal: AbortSignal,
    explain: ((stderr: string) => string) | undefined,
  ): Promise<Refusal | undefined> {
    const run = await this.#runInValidateMode(plan.binaryPath, buildValidateArgs(flags, plan.bootstrapPath), signal);
    if ("name" in run) return run;
    if (run.code === 0) return undefined;
    const output = explain?.(run.stderr) ?? await explainBootstrapError(run.stderr, plan, flags);
    return checkForCrash(plan.binaryPath, run.code, output) ??
      refusal("bootstrap_invalid", output || `Envoy rejected the bootstrap with exit code ${run.code}`);
  }

  /** Returns a refusal if the run failed for a reason that says nothing about the bootstrap. */
  async #runInValidateMode(
    path: string,
    args: readonly string[],
    signal: AbortSignal,
    keptBytes?: number,
  ): Promise<Extract<RunResult, { kind: "ended" }> | Refusal> {
    const timeoutMs = this.options.validateTimeoutMs ?? 30_000;
    const result = await this.#runs.run(() => runProgramWithTimeout(path, args, { timeoutMs, signal, keptBytes }));
    switch (result.kind) {
      case "failed":
        return execErrorToRefusal(path, result.error);
      case "timeout":
        return refusal("binary_hangs", `run ${path} --mode validate: did not exit within ${timeoutMs} ms`);
      case "aborted":
        return refusal("stopping", "validation was cancelled");
      case "ended": {
        if (result.code !== SIGKILL_EXIT_CODE) return result;
        const how = "killed by SIGKILL, possibly because memory ran out (see `epochd doctor`)";
        return refusal("spawn_failed", `run ${path} --mode validate: ${how}`);
      }
    }
  }
}

/** Returns a refusal if a signal ended the validation, in which case it is unknown whether the bootstrap is valid. */
function checkForCrash(path: string, exitCode: number, output = ""): Refusal | undefined {
  if (exitCode <= 128) return undefined;
  const signal = Object.entries(constants.signals).find(([, number]) => number === exitCode - 128)?.[0];
  const how = `Envoy crashed with ${signal ?? `exit code ${exitCode}`} before it accepted or rejected the bootstrap`;
  return refusal("validation_crashed", `run ${path} --mode validate: ${how}${output && `: ${output}`}`);
}

/**
 * Runs a program, retrying until the timeout while exec fails with ETXTBSY (another process is still writing the file).
 */
async function runRetryingOnTextFileBusy(path: string, args: readonly string[], run: RunOptions): Promise<RunResult> {
  for (const started = performance.now();;) {
    const result = await runProgramWithTimeout(path, args, run);
    const isBusy = result.kind === "failed" && /os error 26\b/.test(String(result.error));
    if (!isBusy || performance.now() - started >= run.timeoutMs) return result;
    await new Promise((resolve) => setTimeout(resolve, 50));
  }
}

/**
 * Caches the results of an async computation by key. Concurrent callers share one computation, which is aborted when
 * all of them have aborted.
 */
class AsyncCache<T> {
  readonly #results = new Map<string, T>();
  readonly #inFlight = new Map<
    string,
    { readonly promise: Promise<T>; readonly controller: AbortController; waiting: number }
  >();

  constructor(private readonly limit: number, private readonly isCacheable: (value: T) => boolean) {}

  async getOrCompute(
    key: string,
    signal: AbortSignal,
    compute: (abortSignal: AbortSignal) => Promise<T>,
  ): Promise<{ readonly value: T; readonly cached: boolean }> {
    const known = this.#results.get(key);
    if (known !== undefined || this.#results.has(key)) return { value: known as T, cached: true };
    const computation = this.#inFlight.get(key) ?? this.#startComputation(key, compute);
    computation.waiting++;
    const onAbort = () => {
      if (--computation.waiting > 0) return;
      computation.controller.abort();
      // Forget the aborted computation, so that the next caller starts a new one.
      if (this.#inFlight.get(key) === computation) this.#inFlight.delete(key);
    };
    if (signal.aborted) onAbort();
    signal.addEventListener("abort", onAbort, { once: true });
    try {
      return { value: await computation.promise, cached: false };
    } finally {
      signal.removeEventListener("abort", onAbort);
    }
  }

  #startComputation(key: string, compute: (abortSignal: AbortSignal) => Promise<T>) {
    const controller = new AbortController();
    const promise = compute(controller.signal).then((value) => {
      if (this.#inFlight.get(key) === computation) this.#inFlight.delete(key);
      if (this.isCacheable(value)) {
        this.#results.set(key, value);
        for (const oldest of this.#results.keys()) if (this.#results.size > this.limit) this.#results.delete(oldest);
      }
      return value;
    });
    const computation = { promise, controller, waiting: 0 };
    this.#inFlight.set(key, computation);
    return computation;
  }
}
