import { Buffer } from "node:buffer";
import { prepareChildDirectory } from "../../base/start_directory.ts";
import { raiseOomScore } from "./oom_score.ts";
import { readRunQueueWaitMs } from "./proc_stat.ts";

export interface RunOptions {
  /** Time limit for the program. Time that it spends waiting for a CPU does not count. */
  readonly timeoutMs: number;
  readonly signal: AbortSignal;
  /** Only this many bytes at each end of stdout and of stderr are kept. Default: 64 KiB. */
  readonly keptBytes?: number;
}

export type RunResult =
  | { readonly kind: "ended"; readonly code: number; readonly stdout: string; readonly stderr: string }
  | { readonly kind: "timeout" }
  | { readonly kind: "aborted" }
  | { readonly kind: "failed"; readonly error: unknown };

/**
 * Runs a short-lived program and captures the start and the end of its output. On timeout or abort, the program is killed with
 * SIGKILL. It is always reaped before the promise resolves.
 */
export async function runProgramWithTimeout(
  path: string,
  args: readonly string[],
  { timeoutMs, signal, keptBytes = 65_536 }: RunOptions,
): Promise<RunResult> {
  if (signal.aborted) return { kind: "aborted" };
  let child: Deno.ChildProcess;
  try {
    child = new Deno.Command(path, {
      args: [...args],
      cwd: prepareChildDirectory(),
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
  const [stdout, stderr] = [new OutputEnds(child.stdout, keptBytes), new OutputEnds(child.stderr, keptBytes)];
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
  #chunks: Uint8Array[] = [];
  #sizeBytes = 0;
  readonly #reader: ReadableStreamDefaultReader<Uint8Array>;
  readonly #done: Promise<void>;
  #isComplete = false;

  constructor(stream: ReadableStream<Uint8Array>, private readonly keptBytes: number) {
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
    this.#dropMiddle();
    return new TextDecoder().decode(Buffer.concat(this.#chunks));
  }

  #dropMiddle(): void {
    if (this.#sizeBytes <= 2 * this.keptBytes) return;
    const all = Buffer.concat(this.#chunks);
    this.#chunks = [all.subarray(0, this.keptBytes), all.subarray(-this.keptBytes)];
    this.#sizeBytes = 2 * this.keptBytes;
  }

  async #readToEnd(): Promise<void> {
    try {
      for (;;) {
        const { value } = await this.#reader.read();
        if (value === undefined) return;
        this.#chunks.push(value);
        this.#sizeBytes += value.length;
        if (this.#sizeBytes > 3 * this.keptBytes) this.#dropMiddle();
      }
    } catch {
      // The read was cancelled or the pipe broke. Keep the output received so far.
    }
  }
}
