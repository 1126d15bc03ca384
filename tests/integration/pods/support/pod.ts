// Owns: one supervisor as a pod has it: a PID and a mount namespace of its own; network, /dev/shm and the state directory are the node's.
// Must not: know what is tested, or start an Envoy itself.

import { domainSockets, removeSegment } from "../../../support/envoy/base_ids.ts";
import { envoyPath, type EnvoyVersion } from "../../../support/envoy/envoys.ts";
import { type CommandResult, epochdCommand, type Program, runEpochd } from "../../../support/epochd.ts";
import type { LogEvent } from "../../../support/log_lines.ts";
import { LoggedProcess } from "../../../support/logged_process.ts";
import { argvOf, childrenOf, isAlive, processesWithArgument } from "../../../support/system/procfs.ts";
import { until, within } from "../../../support/until.ts";
import { namespaceSkipReason } from "../../../support/system/privileges.ts";

export interface PodOptions {
  readonly name: string;
  /** Its own: marker, socket, bootstrap. */
  readonly directory: string;
  /** Shared with the other pods. */
  readonly stateDir: string;
  readonly baseId: number;
  readonly bootstrapPath: string;
  readonly version?: EnvoyVersion;
  /** Default: as for every test. */
  readonly program?: Program;
  readonly envoyPath?: string;
  readonly concurrency?: number;
  readonly drainTime?: string;
  readonly parentShutdownTime?: string;
  readonly gracePeriod?: string;
  /** Longer where no pod may be not ready: an Envoy that had no CPU for three seconds counts as hung. */
  readonly watchdog?: string;
  /** A flag given here replaces the one that this helper would give; `--no-cross-pod` takes that flag away. */
  readonly flags?: readonly string[];
  /**
   * Whether the pod has its own PID and mount namespaces. Default: true if this user may create them. Without them, the
   * supervisor's death reaches its Envoy only as a signal.
   */
  readonly isolated?: boolean;
  /** In front of everything, such as `setpriv --reuid 1234`. */
  readonly under?: readonly string[];
}

const ISOLATION = ["unshare", "--pid", "--fork", "--kill-child=SIGKILL", "--mount-proc", "--mount"];

export class Pod extends LoggedProcess {
  readonly marker: string;
  readonly apiSocket: string;
  readonly #isIsolated: boolean;

  constructor(readonly options: PodOptions) {
    const { directory, name, isolated = namespaceSkipReason === undefined } = options;
    Deno.mkdirSync(directory, { recursive: true, mode: 0o700 });
    const [marker, apiSocket] = [`${directory}/ready`, `${directory}/api.sock`];
    const line = [
      ...(isolated ? ISOLATION : []),
      ...(options.under ?? []),
      ...epochdCommand(options.program),
      ...argumentsOf(options, apiSocket, marker),
    ];
    super(line, { name, environment: { POD_NAME: name } });
    this.#isIsolated = isolated;
    this.marker = marker;
    this.apiSocket = apiSocket;
  }

  /** The supervisor's pid, seen from here; undefined before it runs and after its end. */
  get pid(): number | undefined {
    if (this.ended !== undefined) return undefined;
    if (!this.#isIsolated) return this.startedPid;
    return childrenOf(this.startedPid)[0]?.pid;
  }

  override signal(signal: Deno.Signal): void {
    const pid = this.pid;
    if (pid !== undefined && isAlive(pid)) Deno.kill(pid, signal);
  }

  /** Its own living Envoys by epoch. */
  envoys(): Map<number, number> {
    const mine = this.pid;
    const found = new Map<number, number>();
    if (mine === undefined) return found;
    for (const { pid } of childrenOf(mine)) {
      const argv = argvOf(pid);
      if (argv.includes("--restart-epoch") && !argv.includes("--mode") && isAlive(pid)) {
        found.set(Number(argv[argv.indexOf("--restart-epoch") + 1]), pid);
      }
    }
    return found;
  }

  live(epoch: number, since = 0): Promise<LogEvent> {
    return this.event("epoch_live", (event) => event.epoch === epoch, undefined, since);
  }

  ready(since = 0): Promise<LogEvent> {
    return this.event("ready_changed", ({ ready }) => ready === true, undefined, since);
  }

  async status(): Promise<Record<string, unknown> & { phase: string; ready: boolean }> {
    const { code, stdout, stderr } = await this.command("status", "--json");
    if (code !== 0) throw new Error(`status of ${this.options.name}: ${stderr}`);
    return JSON.parse(stdout).services.envoy;
  }

  command(name: string, ...args: string[]): Promise<CommandResult> {
    return runEpochd([name, "--api-socket", this.apiSocket, ...args], this.options.program);
  }

  /** SIGTERM, and its exit code. */
  async stop(): Promise<number> {
    await until(`${this.options.name} runs`, () => this.pid);
    this.signal("SIGTERM");
    return (await within(`the end of ${this.options.name}`, this.exit)).code;
  }

  /** As the end of a container: the supervisor is killed; with a PID namespace of its own everything in it goes along. */
  async kill(): Promise<void> {
    // A signal to what has not been forked yet would reach nothing.
    await until(`${this.options.name} runs, or has ended`, () => this.ended ?? this.pid);
    this.signal("SIGKILL");
    await within(`the end of ${this.options.name}`, this.exit);
  }

  async end(): Promise<void> {
    await this.kill();
    await this.read;
    // It tells why a test has failed.
    const logs = Deno.env.get("EPOCHD_TEST_LOGS");
    if (logs === undefined) return;
    Deno.mkdirSync(logs, { recursive: true });
    const file = `${logs}/${this.options.baseId}-${this.options.name}.log`;
    Deno.writeTextFileSync(file, this.log.lines.map((line) => `${line}\n`).join(""));
  }
}

function argumentsOf(options: PodOptions, apiSocket: string, marker: string): string[] {
  const flags = options.flags ?? [];
  const own: [string, ...string[]][] = [
    ["--envoy-path", options.envoyPath ?? envoyPath(options.version)],
    ["--envoy-config", options.bootstrapPath],
    ["--base-id", String(options.baseId)],
    ["--concurrency", String(options.concurrency ?? 1)],
    ["--drain-time", options.drainTime ?? "1s"],
    ["--parent-shutdown-time", options.parentShutdownTime ?? "2s"],
    ["--grace-period", options.gracePeriod ?? "0s"],
    ["--state-dir", options.stateDir],
    ["--api-socket", apiSocket],
    ["--ready-marker", marker],
    ["--log-format", "json"],
    ["--when-superseded", "wait"],
    ["--watchdog", options.watchdog ?? "3s"],
    ["--cross-pod"],
  ];
  const isTaken = (flag: string) => flags.includes(flag) || flags.includes(flag.replace(/^--/, "--no-"));
  return [
    "run",
    ...own.filter(([flag]) => !isTaken(flag)).flat(),
    ...flags.filter((flag) => flag !== "--no-cross-pod"),
  ];
}

/** Ends every process of this base id and what they leave. */
export async function sweep(pods: readonly Pod[], baseId: number): Promise<void> {
  for (const pod of pods) await pod.end();
  const left = () => processesWithArgument("--base-id", String(baseId));
  await until(`no process of base id ${baseId} is left`, () => {
    for (const pid of left()) Deno.kill(pid, "SIGKILL");
    return left().length === 0 && domainSockets(baseId).length === 0;
  });
  removeSegment(baseId);
}
