/**
 * Generates the drop meter's background HTTP load with wrk, or with a Deno process if wrk is not installed. The
 * generator is restarted after an outage.
 *
 * @module
 */
import { existsSync } from "node:fs";
import { tempDir } from "../../../tests/support/tempdir.ts";
import { now, sleep } from "../request_loop.ts";
import { type LoadErrors, type LoadLog, parseRequestLog, parseWrkErrors } from "./load_log.ts";

export interface LoadOptions {
  readonly url: string;
  readonly requestsPerSecond: number;
  /** Do not reconnect after `connection: close`, because the server is stopping. */
  readonly leave: boolean;
}

export interface LoadReport extends LoadLog {
  readonly tool: "wrk" | "deno";
  readonly startMs: number;
  readonly endMs: number;
  readonly errors: LoadErrors;
  /** Unix times at which the load generator was restarted after an outage had closed its connections. */
  readonly restartsAtMs: readonly number[];
}

export interface Load extends AsyncDisposable {
  stop(): Promise<LoadReport>;
}

export const CONNECTIONS = 16;
const WRK = "/usr/bin/wrk";
/** The load generator aims for this multiple of the target request rate, because late timers lower the actual rate. */
const HEADROOM = 1.2;
/** Estimated time per request in addition to the configured pause: the request itself plus timer lateness. */
const OVERHEAD_MS = 0.4;
const POLL_MS = 1_000;
/** Duration passed to wrk. It only takes effect if the meter fails to stop wrk. */
const WRK_DURATION = "3600s";

export function chooseLoadGenerator(): "wrk" | "deno" {
  return existsSync(WRK) ? "wrk" : "deno";
}

export function startBackgroundHttpLoad(options: LoadOptions, tool: "wrk" | "deno" = chooseLoadGenerator()): Load {
  const directory = tempDir();
  const stopping = new AbortController();
  const startMs = now();
  const restartsAtMs: number[] = [];
  const errors = { refused: 0, reset: 0, unanswered: 0 };
  let runs = 0;
  const startGenerator = () => {
    const logs = directory.at(`run-${runs++}`);
    Deno.mkdirSync(logs);
    return spawnLoadGenerator(tool, options, logs);
  };
  const add = (more: LoadErrors) => {
    for (const name of ["refused", "reset", "unanswered"] as const) errors[name] += more[name];
  };
  // Restarts the generator after an outage. In the stop scenario, connections are expected to close, so it is not
  // restarted.
  const supervise = async () => {
    let running = startGenerator();
    for (let atMs = now(), seen = 0; !stopping.signal.aborted;) {
      await Promise.race([sleep(POLL_MS, stopping.signal), options.leave ? running.ended : never]);
      if (stopping.signal.aborted || options.leave) break;
      const size = bytesIn(directory.path);
      // Neither generator recovers from refused connections, so treat a rate below a quarter of the target as an
      // outage.
      const isDown = now() - atMs > POLL_MS && (size - seen) / LINE_BYTES < options.requestsPerSecond / 4;
      [seen, atMs] = [size, now()];
      if (!isDown) continue;
      add(await running.stop());
      restartsAtMs.push(now());
      running = startGenerator();
      // Allow for the new generator buffering its first log lines.
      await sleep(POLL_MS, stopping.signal);
      [seen, atMs] = [bytesIn(directory.path), now()];
    }
    if (options.leave) await Promise.race([running.ended, untilAborted(stopping.signal)]);
    add(await running.stop());
  };
  const supervised = supervise();
  supervised.catch(() => {});
  let stopped: Promise<LoadReport> | undefined;
  const stop = () =>
    stopped ??= (async () => {
      const endMs = now();
      stopping.abort();
      try {
        await supervised;
        const log = parseRequestLog(filesIn(directory.path).map((path) => Deno.readTextFileSync(path)).join(""));
        return { tool, startMs, endMs, errors, restartsAtMs, ...log };
      } finally {
        await directory[Symbol.asyncDispose]();
      }
    })();
  return { stop, [Symbol.asyncDispose]: async () => void await stop() };
}

function untilAborted(signal: AbortSignal): Promise<void> {
  return new Promise((resolve) => signal.aborted ? resolve() : signal.addEventListener("abort", () => resolve()));
}

/** Approximate size of one request's line in the log. */
const LINE_BYTES = 26;
const never = new Promise<never>(() => {});

interface GeneratorProcess {
  readonly ended: Promise<unknown>;
  stop(): Promise<LoadErrors>;
}

function spawnLoadGenerator(
  tool: "wrk" | "deno",
  { url, requestsPerSecond, leave }: LoadOptions,
  logs: string,
): GeneratorProcess {
  const here = (name: string) => decodeURIComponent(new URL(name, import.meta.url).pathname);
  const periodMs = 1000 * CONNECTIONS / (HEADROOM * requestsPerSecond);
  const last = leave ? ["leave"] : [];
  const [path, args] = tool === "wrk"
    ? [WRK, [
      ...[`-t${CONNECTIONS}`, `-c${CONNECTIONS}`, `-d${WRK_DURATION}`, "--timeout", "5s", "-s", here("wrk.lua"), url],
      ...["--", logs, String(Math.max(2, Math.floor(periodMs - OVERHEAD_MS))), ...last],
    ]]
    : [Deno.execPath(), ["run", "-A", "--quiet", here("load_client.ts"), url, logs, String(periodMs), ...last]];
  const child = new Deno.Command(path, {
    args,
    stdin: "null",
    stdout: "piped",
    stderr: "null",
    // Detach the generator from the terminal, so that Ctrl-C reaches only the meter, which then stops it.
    detached: true,
  }).spawn();
  const output = new Response(child.stdout).text();
  let ended = false;
  const status = child.status.then(() => ended = true);
  return {
    ended: status,
    async stop() {
      if (!ended) child.kill("SIGINT");
      const timer = setTimeout(() => !ended && child.kill("SIGKILL"), 5_000);
      await status;
      clearTimeout(timer);
      const text = await output;
      return tool === "wrk"
        ? parseWrkErrors(text)
        : JSON.parse(text === "" ? `{"refused":0,"reset":0,"unanswered":0}` : text);
    },
  };
}

function filesIn(directory: string): string[] {
  return [...Deno.readDirSync(directory)].flatMap(({ name, isDirectory }) =>
    isDirectory ? filesIn(`${directory}/${name}`) : [`${directory}/${name}`]
  );
}

function bytesIn(directory: string): number {
  return filesIn(directory).reduce((sum, path) => sum + Deno.statSync(path).size, 0);
}
