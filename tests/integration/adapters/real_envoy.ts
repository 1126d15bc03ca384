/**
 * Runs a real Envoy through epochd's adapters, without a supervisor.
 *
 * @module
 */
import { EnvoyStats } from "../../../lib/adapters/stats/envoy_stats.ts";
import { EnvoyAdmin } from "../../../lib/adapters/envoy/admin.ts";
import type { EpochFlags } from "../../../lib/adapters/bootstrap/argv.ts";
import { EnvoyProcesses } from "../../../lib/adapters/processes/child_process.ts";
import { SharedMemory } from "../../../lib/adapters/envoy/shared_memory.ts";
import { EpochDirectories } from "../../../lib/adapters/relay/epoch_directories.ts";
import { Relays } from "../../../lib/adapters/relay/relays.ts";
import { relayExecutablePath } from "../../../lib/install/relay_location.ts";
import type { AdminAddress, Exit, Plan } from "../../../lib/core/model/epoch.ts";
import type { ChildProcess } from "../../../lib/runtime/service/ports.ts";
import { freeBaseId, removeSharedMemory } from "../../support/envoy/base_ids.ts";
import { type BootstrapOptions, writeBootstrap } from "../../support/envoy/bootstrap.ts";
import { envoyPath, type EnvoyVersion } from "../../support/envoy/envoys.ts";
import { freePort } from "../../support/ports.ts";
import { type TempDir, tempDir } from "../../support/tempdir.ts";
import { until, within } from "../../support/until.ts";

export interface RealEnvoyOptions extends Partial<BootstrapOptions> {
  readonly flags?: Partial<EpochFlags>;
  readonly adminOnUnix?: boolean;
}

export interface StartOptions {
  readonly plan?: Partial<Plan>;
}

export class RealEnvoy implements AsyncDisposable {
  readonly dir: TempDir = tempDir();
  readonly baseId = freeBaseId();
  readonly listenPort = freePort();
  readonly admin = new EnvoyAdmin();
  readonly stats = new EnvoyStats(this.admin, () => ({ rollbackOn: "never" }));
  readonly segment = new SharedMemory(this.baseId, { stateDir: this.dir.path, exitWaitMs: 0 });
  readonly relays = new Relays({
    directories: new EpochDirectories(this.dir.path, this.baseId),
    program: relayExecutablePath,
    onFailure() {},
  });
  readonly plan: Plan;
  readonly flags: EpochFlags;
  private readonly processes: EnvoyProcesses;
  private readonly children: ChildProcess[] = [];
  /** The private admin of the Envoy that was started last. `plan.admin` is the public one. */
  privateAdmin!: AdminAddress;

  constructor(version: EnvoyVersion, options: RealEnvoyOptions = {}) {
    const { flags, adminOnUnix, ...rest } = options;
    const address: AdminAddress = adminOnUnix === true
      ? { kind: "unix", path: this.dir.at("admin.sock") }
      : { kind: "tcp", host: "127.0.0.1", port: freePort() };
    const adminOption = address.kind === "unix" ? { adminPath: address.path } : { adminPort: address.port };
    const bootstrapPath = writeBootstrap(this.dir.at("envoy.yaml"), {
      ...adminOption,
      listenPort: this.listenPort,
      ...rest,
    });
    this.flags = {
      baseId: this.baseId,
      concurrency: 1,
      drainTimeMs: 1000,
      parentShutdownTimeMs: 2000,
      userArgs: ["-l", "error"],
      ...flags,
    };
    this.plan = {
      bootstrap: "bootstrap",
      binary: "binary",
      flags: "flags",
      bootstrapPath,
      binaryPath: envoyPath(version),
      admin: address,
      sockets: {
        admin: address.kind === "unix" ? { ...address, options: [] } : { ...address, acceptsIpv4: false, options: [] },
        listeners: [],
      },
    };
    this.processes = new EnvoyProcesses({
      relays: this.relays,
      getFlags: () => this.flags,
      findBinary: ({ binaryPath }) => binaryPath,
    });
  }

  start(epoch: number, { plan }: StartOptions = {}): ChildProcess {
    const request = { epoch, parent: epoch > 0 ? epoch - 1 : undefined, plan: { ...this.plan, ...plan } };
    const spawned = this.processes.spawn(request);
    if (spawned.kind === "failed") throw new Error(`${spawned.refusal.name}: ${spawned.refusal.detail}`);
    this.children.push(spawned.process);
    this.privateAdmin = spawned.admin;
    return spawned.process;
  }

  private async untilLive(epoch: number): Promise<void> {
    await until(`epoch ${epoch} is LIVE`, async () => {
      const response = await this.admin.queryIdentity(this.privateAdmin);
      return response.kind === "answered" && response.identity.state === "LIVE" && response.identity.epoch === epoch;
    });
  }

  /** Starts an Envoy and commits it once it is LIVE, as the core would. */
  async startLive(epoch: number, options: StartOptions = {}): Promise<ChildProcess> {
    const child = this.start(epoch, options);
    const died = child.exit.then((exit) => Promise.reject(new Error(`epoch ${epoch} exited: ${JSON.stringify(exit)}`)));
    await Promise.race([this.untilLive(epoch), died]);
    await this.relays.waitForWorkers(child.pid);
    this.relays.commit(child.pid);
    return child;
  }

  /** Terminates a predecessor, as the core would, and returns its exit status. */
  terminate(child: ChildProcess): Promise<Exit> {
    child.signal("SIGTERM");
    return within(`the exit of Envoy ${child.pid}`, child.exit);
  }

  async [Symbol.asyncDispose](): Promise<void> {
    for (const child of this.children) {
      child.signal("SIGKILL");
      await within(`the exit of Envoy ${child.pid}`, child.exit);
    }
    removeSharedMemory(this.baseId);
    await this.dir[Symbol.asyncDispose]();
  }
}
