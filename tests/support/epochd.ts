/**
 * Runs epochd as a child process, from source or compiled. This module imports none of epochd's code, so tests observe
 * only what a user can observe.
 *
 * @module
 */
import { freeBaseId, listHotRestartSockets, removeSharedMemory } from "./envoy/base_ids.ts";
import type { LogEvent, LogLines, WaitOptions } from "./log_lines.ts";
import { LoggedProcess } from "./logged_process.ts";
import { isAlive, processesWithArgument } from "./system/procfs.ts";
import { type TempDir, tempDir } from "./tempdir.ts";
import { until, within } from "./until.ts";

/** How to run epochd: from source, as `dist/epochd`, or by an explicit command line (such as a copy or a chroot). */
export type Program = "source" | "dist" | readonly [string, ...string[]];

export interface EpochdOptions {
  readonly envoyPath: string;
  readonly bootstrapPath: string;
  /** Path of an epochd.yaml. If set, only the API socket and the log format are passed as flags. */
  readonly configPath?: string;
  /** Envoy base id. Default: an unused one. */
  readonly baseId?: number;
  /** Number of Envoy workers (1 if unset). "default" omits the flag, so that epochd chooses. */
  readonly concurrency?: number | "default";
  /** The drain time defaults to 2 s and the parent shutdown time to 4 s, so that handoffs finish quickly. */
  readonly drainTimeMs?: number;
  readonly parentShutdownTimeMs?: number;
  /** Omits the flags for these two times, so that epochd's own defaults apply. */
  readonly usesDefaultTimes?: boolean;
  /** Extra command-line arguments. A flag given here overrides this helper's default for that flag. */
  readonly extraArguments?: readonly string[];
  readonly environment?: Readonly<Record<string, string>>;
  /** Runs epochd in its own session, so that Ctrl-C in the terminal does not reach it. */
  readonly detached?: boolean;
  /**
   * Directory for the state, API socket and ready marker. Default: a temporary directory that is removed on disposal.
   */
  readonly directory?: TempDir;
  /** How to run epochd. Default: the value of EPOCHD_TEST_PROGRAM, or "source". */
  readonly program?: Program;
}

export interface CommandResult {
  readonly code: number;
  readonly stdout: string;
  readonly stderr: string;
}

export interface Epochd extends AsyncDisposable {
  readonly pid: number;
  readonly baseId: number;
  readonly stateDir: string;
  readonly apiSocket: string;
  readonly readyMarker: string;
  readonly exit: Promise<Deno.CommandStatus>;
  readonly log: LogLines;
  readonly stdout: () => string;
  waitForEvent(name: string, where?: WaitOptions["where"], options?: Omit<WaitOptions, "where">): Promise<LogEvent>;
  /** Runs `epochd status --json` and returns the parsed output. */
  status(): Promise<unknown>;
  /** Runs an epochd CLI command against this instance, such as `command("restart", "--wait")`. */
  command(...args: string[]): Promise<CommandResult>;
  signal(signal: Deno.Signal): void;
  /** Returns the pids of the running Envoys that use this base id. */
  envoyPids(): number[];
}

export function epochdCommand(program: Program = defaultProgram()): readonly [string, ...string[]] {
  if (typeof program !== "string") return program;
  const root = decodeURIComponent(new URL("../../", import.meta.url).pathname);
  return program === "dist" ? [`${root}dist/epochd`] : [Deno.execPath(), "run", "-A", "--quiet", `${root}main.ts`];
}

/**
 * Runs an epochd command and waits for it to exit. Use `startEpochd` for a `run` command that is expected to keep
 * running.
 */
export async function runEpochd(
  args: readonly string[],
  program?: Program,
  timeoutMs?: number,
): Promise<CommandResult> {
  const [path, ...first] = epochdCommand(program);
  const child = new Deno.Command(path, { args: [...first, ...args], stdin: "null", stdout: "piped", stderr: "piped" })
    .spawn();
  try {
    const { code, stdout, stderr } = await within(`epochd ${args.join(" ")} to exit`, child.output(), timeoutMs);
    const decoder = new TextDecoder();
    return { code, stdout: decoder.decode(stdout), stderr: decoder.decode(stderr) };
  } catch (error) {
    if (isAlive(child.pid)) child.kill("SIGKILL");
    throw error;
  }
}

export function startEpochd(options: EpochdOptions): Epochd {
  const directory = options.directory ?? tempDir();
  const baseId = options.baseId ?? freeBaseId();
  const runDir = directory.at("run");
  Deno.mkdirSync(runDir, { recursive: true, mode: 0o700 });
  const stateDir = `${runDir}/state`;
  const apiSocket = `${runDir}/api.sock`;
  const readyMarker = `${runDir}/ready`;
  const extra = options.extraArguments ?? [];
  const flags = Object.entries(
    options.configPath !== undefined
      ? {
        "--config": options.configPath,
        "--api-socket": apiSocket,
        "--log-format": "json",
      }
      : {
        "--envoy-path": options.envoyPath,
        "--envoy-config": options.bootstrapPath,
        "--base-id": String(baseId),
        ...(options.concurrency === "default" ? {} : { "--concurrency": String(options.concurrency ?? 1) }),
        ...(options.usesDefaultTimes ? {} : {
          "--drain-time": formatDuration(options.drainTimeMs ?? 2_000),
          "--parent-shutdown-time": formatDuration(options.parentShutdownTimeMs ?? 4_000),
        }),
        "--state-dir": stateDir,
        "--api-socket": apiSocket,
        "--ready-marker": readyMarker,
        "--log-format": "json",
      },
  ).filter(([flag]) => !extra.some((argument) => argument === flag || argument.startsWith(`${flag}=`)));

  const program = options.program ?? defaultProgram();
  const process = new LoggedProcess([...epochdCommand(program), "run", ...flags.flat(), ...extra], {
    name: "epochd",
    environment: options.environment,
    detached: options.detached,
  });
  const { log, exit, startedPid: pid } = process;
  const signal = (name: Deno.Signal) => process.signal(name);
  const command = (...args: string[]) => {
    // Append the flag, because options of a command such as `config set` must follow the subcommand.
    return runEpochd([...args, "--api-socket", apiSocket], program);
  };
  const envoyPids = () =>
    processesWithArgument("--base-id", String(baseId)).filter((each) => each !== pid && each !== Deno.pid);

  return {
    pid,
    baseId,
    stateDir,
    apiSocket,
    readyMarker,
    exit,
    log,
    stdout: () => process.stdout,
    signal,
    command,
    envoyPids,
    waitForEvent: (name, where, rest) => log.waitFor(name, { ...rest, where }),
    async status() {
      const { code, stdout, stderr } = await command("status", "--json");
      if (code !== 0) throw new Error(`epochd status exited with ${code}: ${stderr}`);
      return JSON.parse(stdout);
    },
    async [Symbol.asyncDispose]() {
      await stopWithoutDrain({ log, signal });
      // epochd may keep waiting for a successor, so kill it after 10 s. A test of that wait awaits `exit` itself.
      await within("", exit, 10_000).catch(() => signal("SIGKILL"));
      await within(`epochd ${pid} to exit`, exit);
      const left = await findLeftoverEnvoys(envoyPids);
      for (const pid of left) Deno.kill(pid, "SIGKILL");
      await within("epochd's output to close", process.outputClosed);
      await until(`the sockets of base id ${baseId} are gone`, () => listHotRestartSockets(baseId).length === 0);
      removeSharedMemory(baseId);
      if (options.directory === undefined) await directory[Symbol.asyncDispose]();
      if (left.length > 0) throw new Error(`epochd left Envoys behind: ${left.join(", ")}\n${log.tail()}`);
    },
  };
}

/** Sends SIGTERM twice. The second signal skips the drain, which is of no interest once the test is over. */
async function stopWithoutDrain({ log, signal }: Pick<Epochd, "log" | "signal">): Promise<void> {
  const since = log.nextEventIndex();
  signal("SIGTERM");
  // If the log cannot be parsed, the second signal is not sent and epochd drains normally.
  const stopLogged = log.waitFor("stop_requested", { since, timeoutMs: 1_000 });
  if (await stopLogged.then(() => true, () => false)) signal("SIGTERM");
}

/** Returns the pids of Envoys still running after epochd has exited, allowing them 10 s to act on their SIGTERM. */
async function findLeftoverEnvoys(envoyPids: () => number[]): Promise<number[]> {
  // Require three empty polls in a row, because /proc briefly shows no arguments for a process during exec.
  let emptyPolls = 0;
  const isEmpty = () => (emptyPolls = envoyPids().length === 0 ? emptyPolls + 1 : 0) >= 3;
  try {
    await until("all Envoys have exited", isEmpty, { timeoutMs: 10_000 });
    return [];
  } catch {
    return envoyPids();
  }
}

function defaultProgram(): Program {
  return Deno.env.get("EPOCHD_TEST_PROGRAM") === "dist" ? "dist" : "source";
}

function formatDuration(ms: number): string {
  return ms % 1000 === 0 ? `${ms / 1000}s` : `${ms}ms`;
}

/** Flags that make Envoy log at its own default level, for tests that wait for one of its lines. */
export const ENVOY_INFO_LOG: readonly string[] = ["--envoy-arg=--log-level", "--envoy-arg=info"];
