/**
 * Runs a supervisor like a pod, in its own PID and mount namespaces. It shares the network, /dev/shm and the state
 * directory with the node.
 *
 * @module
 */

import assert from "node:assert/strict";
import { rmSync } from "node:fs";
import type { DrainingStatus } from "../../../../lib/core/status/status.ts";
import { listHotRestartSockets, removeSharedMemory } from "../../../support/envoy/base_ids.ts";
import { envoyPath, type EnvoyVersion } from "../../../support/envoy/envoys.ts";
import { type CommandResult, epochdCommand, type Program, runEpochd } from "../../../support/epochd.ts";
import type { LogEvent } from "../../../support/log_lines.ts";
import { LoggedProcess } from "../../../support/logged_process.ts";
import { argvOf, childrenOf, isAlive, processesWithArgument } from "../../../support/system/procfs.ts";
import { until, within } from "../../../support/until.ts";
import { namespaceSkipReason } from "../../../support/system/privileges.ts";

export interface PodOptions {
  readonly name: string;
  /** The pod's private directory, for its ready marker and API socket. */
  readonly directory: string;
  /** The state directory, shared with the other pods. */
  readonly stateDir: string;
  readonly baseId: number;
  readonly bootstrapPath: string;
  readonly version?: EnvoyVersion;
  /** Which epochd to run. Defaults to the one used by all tests. */
  readonly program?: Program;
  readonly envoyPath?: string;
  readonly concurrency?: number;
  readonly drainTime?: string;
  /** Default: epochd's, so that a stream keeps a draining epoch running for the whole test. */
  readonly parentShutdownTime?: string;
  readonly gracePeriod?: string;
  /** Default: 3s. Raise it in tests that require constant readiness, because a CPU-starved Envoy counts as hung. */
  readonly watchdog?: string;
  /** Extra flags. Each one replaces the default for that flag, and `--no-cross-pod` removes `--cross-pod`. */
  readonly flags?: readonly string[];
  /**
   * Whether the pod has its own PID and mount namespaces. Default: true if this user may create them. Without them, the
   * supervisor's death reaches its Envoy only as a signal.
   */
  readonly isolated?: boolean;
  /** A wrapper command for epochd, such as `setpriv --reuid 1234`. */
  readonly wrapper?: readonly string[];
}

type PodStatus = Record<string, unknown> & { phase: string; ready: boolean; draining: readonly DrainingStatus[] };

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
      ...(options.wrapper ?? []),
      ...epochdCommand(options.program),
      ...buildRunArguments(options, apiSocket, marker),
    ];
    super(line, { name, environment: { POD_NAME: name } });
    this.#isIsolated = isolated;
    this.marker = marker;
    this.apiSocket = apiSocket;
  }

  /** The supervisor's pid in the test's PID namespace, or undefined if it is not running. */
  get pid(): number | undefined {
    if (this.exitStatus !== undefined) return undefined;
    if (!this.#isIsolated) return this.startedPid;
    return childrenOf(this.startedPid)[0]?.pid;
  }

  override signal(signal: Deno.Signal): void {
    const pid = this.pid;
    if (pid !== undefined && isAlive(pid)) Deno.kill(pid, signal);
  }

  /** Returns a map from epoch to pid for this pod's running Envoys. */
  findEnvoys(): Map<number, number> {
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

  waitForLive(epoch: number, since = 0): Promise<LogEvent> {
    return this.waitForEvent("epoch_live", (event) => event.epoch === epoch, undefined, since);
  }

  waitForReady(since = 0): Promise<LogEvent> {
    return this.waitForEvent("ready_changed", ({ ready }) => ready === true, undefined, since);
  }

  /** Waits until the status lists exactly these draining epochs, newest first, each with one connection. */
  async waitForDrainingStreams(epochs: readonly number[]): Promise<void> {
    await until(`${this.options.name} reports one connection on each of the epochs ${epochs}`, async () => {
      const { draining } = await this.status();
      assert.deepEqual(draining.map(({ epoch, connections }) => [epoch, connections]), epochs.map((one) => [one, 1]));
      return true;
    }, { everyMs: 250 });
  }

  async status(): Promise<PodStatus> {
    const { code, stdout, stderr } = await this.command("status", "--json");
    if (code !== 0) throw new Error(`status of ${this.options.name}: ${stderr}`);
    return JSON.parse(stdout).services.envoy;
  }

  command(name: string, ...args: string[]): Promise<CommandResult> {
    return runEpochd([name, "--api-socket", this.apiSocket, ...args], this.options.program);
  }

  /** Sends SIGTERM to the supervisor and returns its exit code. */
  async stop(): Promise<number> {
    await until(`${this.options.name} is running`, () => this.pid);
    this.signal("SIGTERM");
    return (await within(`the exit of ${this.options.name}`, this.exit)).code;
  }

  /**
   * Kills the supervisor, as when a container is killed. With a PID namespace, this kills all of the pod's processes.
   */
  async kill(): Promise<void> {
    // Wait until unshare has forked the supervisor, or there is no process to signal.
    await until(`${this.options.name} is running or has exited`, () => this.exitStatus ?? this.pid);
    this.signal("SIGKILL");
    await within(`the exit of ${this.options.name}`, this.exit);
  }

  async killAndSaveLog(): Promise<void> {
    await this.kill();
    await this.outputClosed;
    // Save the log if requested, for debugging failed tests.
    const logs = Deno.env.get("EPOCHD_TEST_LOGS");
    if (logs === undefined) return;
    Deno.mkdirSync(logs, { recursive: true });
    const file = `${logs}/${this.options.baseId}-${this.options.name}.log`;
    Deno.writeTextFileSync(file, this.log.lines.map((line) => `${line}\n`).join(""));
  }
}

function buildRunArguments(options: PodOptions, apiSocket: string, marker: string): string[] {
  const flags = options.flags ?? [];
  const own: [string, ...string[]][] = [
    ["--envoy-path", options.envoyPath ?? envoyPath(options.version)],
    ["--envoy-config", options.bootstrapPath],
    ["--base-id", String(options.baseId)],
    ["--concurrency", String(options.concurrency ?? 1)],
    ["--drain-time", options.drainTime ?? "1s"],
    ["--grace-period", options.gracePeriod ?? "0s"],
    ["--state-dir", options.stateDir],
    ["--api-socket", apiSocket],
    ["--ready-marker", marker],
    ["--log-format", "json"],
    ["--when-superseded", "wait"],
    ["--watchdog", options.watchdog ?? "3s"],
    ["--cross-pod"],
  ];
  if (options.parentShutdownTime !== undefined) own.push(["--parent-shutdown-time", options.parentShutdownTime]);
  const isOverridden = (flag: string) => flags.includes(flag) || flags.includes(flag.replace(/^--/, "--no-"));
  return [
    "run",
    ...own.filter(([flag]) => !isOverridden(flag)).flat(),
    ...flags.filter((flag) => flag !== "--no-cross-pod"),
  ];
}

/** Kills the pods and every other process with this base id, then removes the shared memory segment. */
export async function cleanUpPods(pods: readonly Pod[], baseId: number): Promise<void> {
  for (const pod of pods) await pod.killAndSaveLog();
  const findLeftovers = () => processesWithArgument("--base-id", String(baseId));
  await until(`no process of base id ${baseId} is left`, () => {
    for (const pid of findLeftovers()) Deno.kill(pid, "SIGKILL");
    return findLeftovers().length === 0 && listHotRestartSockets(baseId).length === 0;
  });
  removeSharedMemory(baseId);
  rmSync(`/dev/shm/epochd_sockets_${baseId}`, { recursive: true, force: true });
}
