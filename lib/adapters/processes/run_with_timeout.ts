import { getChildWorkingDirectory } from "../../base/start_directory.ts";
import { raiseOomScore } from "./oom_score.ts";
import { readRunQueueWaitMs } from "./proc_stat.ts";

export interface RunOptions {
  /** Time limit for the program. Time that it spends waiting for a CPU does not count. */
  readonly timeoutMs: number;
  readonly signal: AbortSignal;
}

export type RunResult =
  | { readonly kind: "ended"; readonly code: number; readonly stdout: string; readonly stderr: string }
  | { readonly kind: "timeout" }
  | { readonly kind: "aborted" }
  | { readonly kind: "failed"; readonly error: unknown };

/** Only this many bytes at each end of stdout and of stderr are kept. */
const KEPT_BYTES = 65_536;

/**
 * Runs a short-lived program and captures the start and the end of its output. On timeout or abort, the program is killed with
 * SIGKILL. It is always reaped before the promise resolves.
 */
export async function runProgramWithTimeout(
  path: string,
  args: readonly string[],
  { timeoutMs, signal }: RunOptions,
): Promise<RunResult> {
  if (signal.aborted) return { kind: "aborted" };
  let child: Deno.ChildProcess;
  try {
    child = new Deno.Command(path, {
      args: [...args],
      cwd: getChildWorkingDirectory(),
      stdin: "null",
      stdout: "piped",
      stderr: "piped",
      detached: true,
    })
      .spawn();
  } catch (error) {
    return { kind: "failed", error };
  }
  raiseOomScore(child.pid);
  let killReason: "timeout" | "aborted" | undefined;
  const kill = (cause: "timeout" | "aborted") => {
    killReason ??= cause;
    try {
      child.kill("SIGKILL");
    } catch {
      // The program has already exited.
    }
  };
  const onAbort = () => kill("aborted");
  signal.addEventListener("abort", onAbort, { once: true });
  const beganAtMs = performance.now();
  const checkTimeout = () => {
    const leftMs = beganAtMs + timeoutMs + readRunQueueWaitMs(child.pid) - performance.now();
    if (leftMs <= 0) return kill("timeout");
    timer = setTimeout(checkTimeout, Math.ceil(leftMs));
  };
  let timer = setTimeout(checkTimeout, timeoutMs);
  const [stdout, stderr] = [new OutputEnds(child.stdout), new OutputEnds(child.stderr)];
  try {
    const { code, signal: endedBy } = await child.status;
    // The program exited by itself before the kill. epochd only noticed late, so this is not a timeout.
    if (killReason === "timeout" && endedBy !== "SIGKILL") killReason = undefined;
    // Do not wait for EOF: a grandchild may keep the pipes open forever.
    await Promise.all([stdout.drainBrieflyAndCancel(), stderr.drainBrieflyAndCancel()]);
    return killReason === undefined
      ? { kind: "ended", code, stdout: stdout.text(), stderr: stderr.text() }
      : { kind: killReason };
  } finally {
    clearTimeout(timer);
    signal.removeEventListener("abort", onAbort);
  }
}

/** Keeps both ends of a stream: Envoy prints some errors before a dump of the whole bootstrap, and some after it. */
class OutputEnds {
  #kept = new Uint8Array(0);
  readonly #reader: ReadableStreamDefaultReader<Uint8Array>;
  readonly #done: Promise<void>;
  #isComplete = false;

  constructor(stream: ReadableStream<Uint8Array>) {
    this.#reader = stream.getReader();
    this.#done = this.#readToEnd().finally(() => this.#isComplete = true);
  }

  async drainBrieflyAndCancel(): Promise<void> {
    // Wait for up to ten event loop iterations instead of a fixed time, so that output is not lost when epochd is
    // starved of CPU.
    for (let turn = 0; turn < 10 && !this.#isComplete; turn++) {
      let timer: ReturnType<typeof setTimeout> | undefined;
      await Promise.race([this.#done, new Promise<void>((resolve) => timer = setTimeout(resolve, 20))]);
      clearTimeout(timer);
    }
    await this.#reader.cancel().catch(() => {});
    await this.#done;
  }

  text(): string {
    return new TextDecoder().decode(this.#kept);
  }

  async #readToEnd(): Promise<void> {
    try {
      for (;;) {
        const { value } = await this.#reader.read();
        if (value === undefined) return;
        const combined = new Uint8Array(this.#kept.length + value.length);
        combined.set(this.#kept);
        combined.set(value, this.#kept.length);
        if (combined.length > 2 * KEPT_BYTES) combined.copyWithin(KEPT_BYTES, combined.length - KEPT_BYTES);
        this.#kept = combined.subarray(0, 2 * KEPT_BYTES);
      }
    } catch {
      // The read was cancelled or the pipe broke. Keep the output received so far.
    }
  }
}
