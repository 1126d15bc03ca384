import { getChildWorkingDirectory } from "../../base/start_directory.ts";
import { endFirst } from "./first_to_end.ts";
import { waitedForCpuMs } from "./proc_stat.ts";

export interface Run {
  /** Time limit for the program. Time that it spends waiting for a CPU does not count. */
  readonly timeoutMs: number;
  readonly signal: AbortSignal;
}

export type Ran =
  | { readonly kind: "ended"; readonly code: number; readonly stdout: string; readonly stderr: string }
  | { readonly kind: "timeout" }
  | { readonly kind: "aborted" }
  | { readonly kind: "failed"; readonly error: unknown };

/** Only this many bytes at the end of stdout and of stderr are kept. */
const KEPT_BYTES = 65_536;

/**
 * Runs a short-lived program and captures the end of its output. On timeout or abort, the program is killed with
 * SIGKILL. It is always reaped before the promise resolves.
 */
export async function runBounded(path: string, args: readonly string[], { timeoutMs, signal }: Run): Promise<Ran> {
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
  endFirst(child.pid);
  let cut: "timeout" | "aborted" | undefined;
  const end = (why: "timeout" | "aborted") => {
    cut ??= why;
    try {
      child.kill("SIGKILL");
    } catch {
      // The program has already exited.
    }
  };
  const onAbort = () => end("aborted");
  signal.addEventListener("abort", onAbort, { once: true });
  const beganAtMs = performance.now();
  const look = () => {
    const leftMs = beganAtMs + timeoutMs + waitedForCpuMs(child.pid) - performance.now();
    if (leftMs <= 0) return end("timeout");
    timer = setTimeout(look, Math.ceil(leftMs));
  };
  let timer = setTimeout(look, timeoutMs);
  const [stdout, stderr] = [new Tail(child.stdout), new Tail(child.stderr)];
  try {
    const { code, signal: endedBy } = await child.status;
    // The program exited by itself before the kill. epochd only noticed late, so this is not a timeout.
    if (cut === "timeout" && endedBy !== "SIGKILL") cut = undefined;
    // Do not wait for EOF: a grandchild may keep the pipes open forever.
    await Promise.all([stdout.end(), stderr.end()]);
    return cut === undefined ? { kind: "ended", code, stdout: stdout.text(), stderr: stderr.text() } : { kind: cut };
  } finally {
    clearTimeout(timer);
    signal.removeEventListener("abort", onAbort);
  }
}

class Tail {
  #kept = new Uint8Array(0);
  readonly #reader: ReadableStreamDefaultReader<Uint8Array>;
  readonly #done: Promise<void>;
  #isWhole = false;

  constructor(stream: ReadableStream<Uint8Array>) {
    this.#reader = stream.getReader();
    this.#done = this.#pump().finally(() => this.#isWhole = true);
  }

  async end(): Promise<void> {
    // Wait for up to ten event loop iterations instead of a fixed time, so that output is not lost when epochd is
    // starved of CPU.
    for (let turn = 0; turn < 10 && !this.#isWhole; turn++) {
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

  async #pump(): Promise<void> {
    try {
      for (;;) {
        const { value } = await this.#reader.read();
        if (value === undefined) return;
        const whole = new Uint8Array(this.#kept.length + value.length);
        whole.set(this.#kept);
        whole.set(value, this.#kept.length);
        this.#kept = whole.subarray(Math.max(0, whole.length - KEPT_BYTES));
      }
    } catch {
      // The read was cancelled or the pipe broke. Keep the output received so far.
    }
  }
}
