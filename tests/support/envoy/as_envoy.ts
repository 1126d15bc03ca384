/**
 * Starts either Envoy or its drop-in replacement, `epochd envoy`, with Envoy's own command line.
 *
 * @module
 */
import { removeSharedMemory } from "./base_ids.ts";
import { envoyPath } from "./envoys.ts";
import { epochdCommand, type Program } from "../epochd.ts";
import { fetchOnce, type Target } from "../traffic/http_client.ts";
import type { LogLines } from "../log_lines.ts";
import { LoggedProcess } from "../logged_process.ts";
import { tempDir } from "../tempdir.ts";
import { until, within } from "../until.ts";

export interface AsEnvoyOptions {
  /** "envoy" runs the real Envoy without epochd. Any other value runs epochd, from source or compiled. */
  readonly program: "envoy" | "epochd" | Program;
  readonly args: readonly string[];
  readonly environment?: Readonly<Record<string, string>>;
  /** If set, the shared memory segment of this base id is removed on disposal. */
  readonly baseId?: number;
}

export interface AsEnvoy extends AsyncDisposable {
  readonly pid: number;
  readonly log: LogLines;
  readonly exit: Promise<Deno.CommandStatus>;
  readonly stdout: () => string;
  readonly apiSocket: string;
  /** Waits until `target` responds with 200. Throws with the log tail if the process exits first. */
  untilServing(target: Target): Promise<void>;
  signal(signal: Deno.Signal): void;
}

export function startWithEnvoyCommandLine({ program, args, environment = {}, baseId }: AsEnvoyOptions): AsEnvoy {
  const directory = tempDir();
  const apiSocket = directory.at("api.sock");
  const command = program === "envoy"
    ? [envoyPath()]
    : Array.isArray(program)
    ? program
    : [...epochdCommand(program === "epochd" ? undefined : program), "envoy"];
  const process = new LoggedProcess([...command, ...args], {
    name: "the process",
    environment: {
      EPOCHD_ENVOY_PATH: envoyPath(),
      EPOCHD_STATE_DIR: directory.at("state"),
      EPOCHD_API_SOCKET: apiSocket,
      EPOCHD_LOG_FORMAT: "json",
      ...environment,
    },
  });
  const { log, startedPid: pid } = process;
  const exit = process.exit.then(async (status) => {
    await process.outputClosed;
    return status;
  });
  return {
    pid,
    log,
    exit,
    stdout: () => process.stdout,
    apiSocket,
    async untilServing(target) {
      const hasRespondedOrExited = async () =>
        process.exitStatus !== undefined || (await fetchOnce(target, { path: "/direct" })).status === 200;
      await until("the process serves requests", hasRespondedOrExited);
      if (process.exitStatus !== undefined) {
        throw new Error(`the process exited with ${JSON.stringify(await exit)}:\n${log.tail()}`);
      }
    },
    signal: (name) => process.signal(name),
    async [Symbol.asyncDispose]() {
      process.signal("SIGTERM");
      await within("the process to exit", exit, 10_000).catch(() => process.signal("SIGKILL"));
      await within(`process ${pid} to exit`, exit);
      if (baseId !== undefined) removeSharedMemory(baseId);
      await directory[Symbol.asyncDispose]();
    },
  };
}
