/**
 * Kills and pauses supervisors, their helper processes (epochd-launch, epochd-relay) and draining Envoys in random
 * order under load. Set EPOCHD_CHAOS_SEED for another sequence and EPOCHD_CHAOS_ROUNDS for a longer one.
 *
 * @module
 */

import assert from "node:assert/strict";
import { serverInfo } from "../../support/envoy/admin.ts";
import { listHotRestartSockets } from "../../support/envoy/base_ids.ts";
import { ENVOY_VERSIONS } from "../../support/envoy/envoys.ts";
import { listRelays } from "../../support/envoy/relays.ts";
import { pause, until } from "../../support/until.ts";
import { Random } from "../../property/world/random.ts";
import { assertNoFailures } from "../fixture.ts";
import { createHostFixture, type HostFixture, type SupervisorProcess } from "./host_fixture.ts";

const SEED = Number(Deno.env.get("EPOCHD_CHAOS_SEED") ?? 1);
const ROUNDS = Number(Deno.env.get("EPOCHD_CHAOS_ROUNDS") ?? 10);
const SETTINGS = { flags: ["--parent-shutdown-time", "3s"] };

/** Applies a seeded random sequence of faults to one node and records them for the failure message. */
class ChaosRun {
  readonly history: string[] = [];
  readonly #supervisors: SupervisorProcess[] = [];

  constructor(readonly host: HostFixture, readonly random: Random) {}

  get running(): readonly SupervisorProcess[] {
    return this.#supervisors.filter(({ exitStatus }) => exitStatus === undefined);
  }

  /** Returns each supervisor's log events as text, without Envoy's lines. */
  formatSupervisorLogs(): readonly string[] {
    return this.#supervisors.map(({ pid, log }) => {
      return [`--- supervisor ${pid}`, ...log.events.map((event) => JSON.stringify(event))].join("\n");
    });
  }

  /** Starts another supervisor with a random Envoy version, even if one is already running. */
  async startSupervisor(): Promise<SupervisorProcess> {
    const version = ENVOY_VERSIONS[this.random.between(0, ENVOY_VERSIONS.length - 1)]!;
    const one = await this.host.start({ ...SETTINGS, version });
    this.#supervisors.push(one);
    return one;
  }

  /** Starts a supervisor if none is running, as a service manager would. */
  async ensureSupervisor(): Promise<void> {
    if (this.running.length === 0) await this.startSupervisor();
  }

  async injectRandomFault(): Promise<void> {
    const all = Object.entries(this.#faults);
    const [name, inject] = all[this.random.between(0, all.length - 1)]!;
    this.history.push(
      `${name}, supervisors ${this.running.map(({ pid }) => pid)}, epochs ${[...this.host.findEnvoys().keys()]}`,
    );
    // A stream keeps the serving epoch running after a handoff, so that there are draining Envoys to kill.
    await this.host.node.openStream();
    await inject();
    await this.ensureSupervisor();
    await pause(this.random.between(0, 2_500));
  }

  readonly #faults: Readonly<Record<string, () => Promise<void>>> = {
    hangup: async () => {
      await this.#sighupSupervisors();
    },
    kill: async () => {
      const { running } = this;
      await running[this.random.between(0, running.length - 1)]?.kill();
    },
    "kill all": () => this.#killAllSupervisors(),
    "kill draining Envoys": () => this.#killDrainingEnvoys(),
    "kill watchers": async () => {
      for (const pid of this.running.flatMap((one) => one.findEnvoyExitWatcherPids())) killIfAlive(pid);
      await Promise.resolve();
    },
    "kill relays": async () => {
      for (const { pid } of listRelays(this.host.node.baseId)) killIfAlive(pid);
      await Promise.resolve();
    },
    freeze: async () => {
      const [one] = this.running;
      one?.signal("SIGSTOP");
      await pause(this.random.between(0, 4_000));
      one?.signal("SIGCONT");
    },
    "freeze and take over": async () => {
      const [one] = this.running;
      one?.signal("SIGSTOP");
      await this.startSupervisor();
      await pause(this.random.between(0, 6_000));
      one?.signal("SIGCONT");
    },
    "kill draining Envoys, then all supervisors": async () => {
      await this.#sighupSupervisors();
      await pause(this.random.between(200, 3_000));
      await this.#killDrainingEnvoys();
      await pause(this.random.between(0, 1_500));
      await this.#killAllSupervisors();
    },
    "kill draining Envoys between two handoffs": async () => {
      await this.#sighupSupervisors();
      await pause(this.random.between(200, 3_000));
      await this.#killDrainingEnvoys();
      await this.#sighupSupervisors();
    },
  };

  async #sighupSupervisors(): Promise<void> {
    for (const one of this.running) {
      // Wait until the signal handler is installed, or SIGHUP would terminate the supervisor.
      await one.waitForEvent("supervisor_started");
      one.signal("SIGHUP");
    }
  }

  async #killAllSupervisors(): Promise<void> {
    await Promise.all(this.running.map((one) => one.kill()));
  }

  async #killDrainingEnvoys(): Promise<void> {
    const target = { hostname: "127.0.0.1", port: this.host.node.adminPort };
    const info = await serverInfo(target, 1_000).catch(() => undefined);
    if (info?.state !== "LIVE") return;
    for (const [epoch, pid] of this.host.findEnvoys()) if (epoch < info.epoch) killIfAlive(pid);
  }
}

Deno.test(`random kills and pauses fail no request and leave no process behind (seed ${SEED}, ${ROUNDS} rounds)`, async () => {
  await using host = await createHostFixture();
  const chaos = new ChaosRun(host, new Random(SEED));
  const first = await chaos.startSupervisor();
  await first.waitForEvent("ready_changed", ({ ready }) => ready === true);
  const traffic = host.node.startTraffic({ keepAliveClients: 0, newConnectionClients: 2, requestsPerSecond: 100 });
  for (let round = 0; round < ROUNDS; round++) await chaos.injectRandomFault();
  await until("exactly one supervisor is running and ready", async () => {
    await chaos.ensureSupervisor();
    const [one, ...others] = chaos.running;
    return one !== undefined && others.length === 0 && await isReady(one);
  }, { everyMs: 500 });
  try {
    assertNoFailures(await traffic.stop());
  } catch (error) {
    throw new Error([...chaos.history, ...chaos.formatSupervisorLogs()].join("\n"), { cause: error });
  }
  assert.equal(await chaos.running[0]!.stop(), 0);
  await until("no Envoy is left", () => host.findEnvoys().size === 0);
  await until("no launcher is left", () => host.findLaunchers().length === 0);
  await until("no relay is left", () => listRelays(host.node.baseId).length === 0);
  await until("no socket is left", () => listHotRestartSockets(host.node.baseId).length === 0);
});

async function isReady(one: SupervisorProcess): Promise<boolean> {
  try {
    const { phase, ready } = await one.status();
    return phase === "serving" && ready;
  } catch {
    // The API is unavailable because the supervisor is starting or has just exited.
    return false;
  }
}

function killIfAlive(pid: number): void {
  try {
    Deno.kill(pid, "SIGKILL");
  } catch {
    // The process has already exited.
  }
}
