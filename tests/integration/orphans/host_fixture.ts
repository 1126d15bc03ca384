/**
 * Fixture for --on-supervisor-death serve: a host with one service, whose supervisors are started one after another as
 * by systemd while their Envoys keep running.
 *
 * @module
 */

import { ensureLauncherBuilt } from "../../../tools/native/launcher.ts";
import { freeBaseId } from "../../support/envoy/base_ids.ts";
import { envoyPath, type EnvoyVersion } from "../../support/envoy/envoys.ts";
import { epochdCommand, runEpochd } from "../../support/epochd.ts";
import { LoggedProcess } from "../../support/logged_process.ts";
import { argvOf, childrenOf, isAlive, processesWithArgument } from "../../support/system/procfs.ts";
import { until, within } from "../../support/until.ts";
import type { BootstrapOptions } from "../../support/envoy/bootstrap.ts";
import { createNodeFixture, type NodeFixture } from "../pods/support/node_fixture.ts";

export interface StartOptions {
  readonly version?: EnvoyVersion;
  readonly envoyPath?: string;
  readonly bootstrapPath?: string;
  /** Extra flags. Each one replaces the fixture's default for that flag. */
  readonly flags?: readonly string[];
  /** A wrapper command for epochd, such as `unshare --pid --fork`. */
  readonly wrapper?: readonly string[];
  readonly environment?: Readonly<Record<string, string>>;
}

export interface HostFixture extends AsyncDisposable {
  readonly node: NodeFixture;
  start(options?: StartOptions): Promise<SupervisorProcess>;
  /** Starts a supervisor and waits until its Envoy is LIVE. */
  startServing(options?: StartOptions): Promise<SupervisorProcess>;
  /** Returns a map from epoch to pid for the running Envoys of all supervisors. */
  findEnvoys(): Map<number, number>;
  /** Returns the pids of the epochd-launch processes that belong to this fixture. */
  findLaunchers(): number[];
}

/** One epochd process. */
export class SupervisorProcess extends LoggedProcess {
  constructor(
    command: readonly string[],
    environment: Readonly<Record<string, string>>,
    readonly apiSocket: string,
    readonly marker: string,
  ) {
    super(command, { name: "epochd", environment });
  }

  get pid(): number {
    return this.startedPid;
  }

  async kill(signal: Deno.Signal = "SIGKILL"): Promise<Deno.CommandStatus> {
    this.signal(signal);
    // Repeat SIGSEGV: Rust's handler ignores the first one that no memory access caused, and then uninstalls itself.
    const again = setInterval(() => signal === "SIGSEGV" && this.signal(signal), 50);
    try {
      return await within("epochd's exit", this.exit);
    } finally {
      clearInterval(again);
    }
  }

  async stop(): Promise<number> {
    return (await this.kill("SIGTERM")).code;
  }

  findEnvoyExitWatcherPids(): number[] {
    return childrenOf(this.pid).filter(({ pid }) => argvOf(pid)[1] === "watch").map(({ pid }) => pid);
  }

  async status(): Promise<{ readonly phase: string; readonly ready: boolean }> {
    const { stdout } = await runEpochd(["status", "--json", "--api-socket", this.apiSocket]);
    return JSON.parse(stdout).services.envoy;
  }
}

export async function createHostFixture(
  base: Partial<BootstrapOptions> = {},
  baseId = freeBaseId(),
): Promise<HostFixture> {
  const launcher = await ensureLauncherBuilt();
  const node = createNodeFixture(base, baseId);
  const bootstrapPath = node.writeBootstrap("service");
  const supervisors: SupervisorProcess[] = [];
  // Kill the Envoys if the test run is aborted, because they outlive their supervisor.
  globalThis.addEventListener("unload", () => {
    for (const pid of processesWithArgument("--base-id", String(node.baseId))) Deno.kill(pid, "SIGKILL");
  });
  const runDir = node.directory.at("run");
  Deno.mkdirSync(runDir, { mode: 0o700 });
  const start = (options: StartOptions = {}) => {
    const flags = options.flags ?? [];
    const [apiSocket, marker] = [`${runDir}/api.sock`, `${runDir}/ready`];
    const own: [string, ...string[]][] = [
      ["--envoy-path", options.envoyPath ?? envoyPath(options.version)],
      ["--envoy-config", options.bootstrapPath ?? bootstrapPath],
      ["--base-id", String(node.baseId)],
      ["--concurrency", "1"],
      ["--drain-time", "1s"],
      ["--state-dir", node.stateDir],
      ["--api-socket", apiSocket],
      ["--ready-marker", marker],
      ["--log-format", "json"],
      ["--on-supervisor-death", "serve"],
    ];
    const given = own.filter(([flag]) => !flags.includes(flag)).flat();
    const line = [...(options.wrapper ?? []), ...epochdCommand(), "run", ...given, ...flags];
    const environment = { EPOCHD_LAUNCHER: launcher, ...options.environment };
    const supervisor = new SupervisorProcess(line, environment, apiSocket, marker);
    supervisors.push(supervisor);
    return supervisor;
  };
  const findLaunchers = () => {
    const mine = new Set(supervisors.map(({ pid }) => pid));
    return [
      ...processesWithArgument("start", `${node.stateDir}/launched-0`),
      ...[...mine].flatMap((pid) => childrenOf(pid).map((child) => child.pid)),
    ].filter((pid) => isAlive(pid) && argvOf(pid)[0] === launcher);
  };
  const findEnvoys = () => {
    const found = new Map<number, number>();
    for (const pid of processesWithArgument("--base-id", String(node.baseId))) {
      const argv = argvOf(pid);
      const at = argv.indexOf("--restart-epoch");
      if (at >= 0 && !argv.includes("--mode") && argv[1] !== "start") found.set(Number(argv[at + 1]), pid);
    }
    return found;
  };
  return {
    node,
    start: (options) => Promise.resolve(start(options)),
    async startServing(options) {
      const supervisor = start(options);
      await supervisor.waitForEvent("epoch_live");
      return supervisor;
    },
    findEnvoys,
    findLaunchers,
    async [Symbol.asyncDispose]() {
      for (const supervisor of supervisors) await supervisor.kill();
      await node[Symbol.asyncDispose]();
      await until("no launcher is left", () => findLaunchers().length === 0);
      for (const { outputClosed } of supervisors) await within("the end of epochd's output", outputClosed);
      const logs = Deno.env.get("EPOCHD_TEST_LOGS");
      if (logs === undefined) return;
      Deno.mkdirSync(logs, { recursive: true });
      const text = supervisors.map(({ log }, index) => `# ${index}\n${log.lines.map((line) => `${line}\n`).join("")}`);
      Deno.writeTextFileSync(`${logs}/${node.baseId}.log`, text.join(""));
    },
  };
}
