/**
 * One epochd with its bootstrap and traffic, and the actions and assertions that fault scenarios share.
 *
 * @module
 */

import assert from "node:assert/strict";
import { serverInfo } from "../../../support/envoy/admin.ts";
import { readSharedMemoryFlags } from "../../../support/envoy/base_ids.ts";
import { type BootstrapOptions, bootstrapText, writeBootstrap } from "../../../support/envoy/bootstrap.ts";
import type { Epochd } from "../../../support/epochd.ts";
import type { HeldStream } from "../../../support/traffic/held_stream.ts";
import { fetchOnce, type Target } from "../../../support/traffic/http_client.ts";
import type { LogEvent, WaitOptions } from "../../../support/log_lines.ts";
import type { TempDir } from "../../../support/tempdir.ts";
import type { Traffic } from "../../../support/traffic/traffic.ts";
import { pause, until } from "../../../support/until.ts";
import { assertStreamCompletes } from "../../fixture.ts";
import { countListenSockets } from "./listen_sockets.ts";

export interface EpochStatus {
  readonly epoch: number;
  readonly role: "child" | "newest" | "predecessor";
  readonly pid?: number;
  readonly version?: string;
}

/** The fields of a service's /v1/status entry that scenarios use. */
export interface ServiceStatus {
  readonly phase: string;
  readonly step?: string;
  readonly ready: boolean;
  readonly note?: string;
  readonly epochs: readonly EpochStatus[];
  readonly draining: readonly { readonly epoch: number; readonly connections?: number }[];
  readonly refused: readonly { readonly refusal: { readonly name: string; readonly detail: string } }[];
}

export class ScenarioFixture {
  epochd!: Epochd;
  /** Set only by `startServing`, once Envoy is LIVE. */
  traffic!: Traffic;
  readonly bootstrapPath: string;
  #generations = 0;

  constructor(readonly directory: TempDir, readonly base: BootstrapOptions) {
    this.bootstrapPath = directory.at("envoy.yaml");
  }

  get listenPort(): number {
    return this.base.listenPort;
  }

  get adminPort(): number {
    return this.base.adminPort ?? 0;
  }

  get admin(): Target {
    return this.base.adminPath === undefined ? { port: this.adminPort } : { path: this.base.adminPath };
  }

  /** Atomically replaces the bootstrap with the initial one plus `change`. */
  writeBootstrap(change: Partial<BootstrapOptions> = {}): void {
    writeBootstrap(this.bootstrapPath, { ...this.base, ...change });
  }

  /** Atomically replaces the bootstrap with arbitrary text. */
  writeBootstrapText(text: string): void {
    Deno.writeTextFileSync(`${this.bootstrapPath}.new`, text);
    Deno.renameSync(`${this.bootstrapPath}.new`, this.bootstrapPath);
  }

  renderBootstrap(change: Partial<BootstrapOptions> = {}): string {
    return bootstrapText({ ...this.base, ...change }, this.bootstrapPath);
  }

  /** Waits for the next matching log event, starting now or at `since`, a value from `getLogPosition`. */
  waitForEvent(name: string, where?: WaitOptions["where"], since = this.getLogPosition()): Promise<LogEvent> {
    return this.epochd.waitForEvent(name, where, { since });
  }

  getLogPosition(): number {
    return this.epochd.log.nextEventIndex();
  }

  countEvents(name: string, since = 0): number {
    return this.epochd.log.events.slice(since).filter(({ event }) => event === name).length;
  }

  /** Sends SIGHUP to epochd and returns the first following log event with the given name. */
  async sighupAndWait(eventName = "handoff_live"): Promise<LogEvent> {
    const since = this.getLogPosition();
    this.epochd.signal("SIGHUP");
    return await this.waitForEvent(eventName, undefined, since);
  }

  /**
   * Opens a stream on the serving epoch and then replaces that epoch, which drains until the stream ends. Without a
   * stream it would exit about a second after LIVE.
   *
   * @param trigger Starts the handoff. By default it sends SIGHUP.
   */
  async holdStreamAndHandOver(trigger = () => this.epochd.signal("SIGHUP")): Promise<HeldStream> {
    const held = this.traffic.hold();
    await held.opened;
    const since = this.getLogPosition();
    trigger();
    const { from } = await this.waitForEvent("handoff_live", undefined, since);
    // By then it has also closed its listeners, so the next stream reaches its successor.
    await until(`epoch ${from} reports the stream`, () => this.fetchDrainingConnections(Number(from)));
    return held;
  }

  /** Returns the connections of a draining epoch, or undefined if it has exited or does not respond. */
  async fetchDrainingConnections(epoch: number): Promise<number | undefined> {
    return (await this.fetchStatus()).draining.find((one) => one.epoch === epoch)?.connections;
  }

  /**
   * Changes service settings through the API, such as `{ live_timeout: "2s" }`. Scenarios shorten a timeout only for
   * the fault, so that normal starts on a busy machine do not hit it.
   */
  async patchSettings(settings: Readonly<Record<string, string>>): Promise<void> {
    const response = await fetchOnce({ path: this.epochd.apiSocket }, {
      method: "PATCH",
      path: "/v1/config/services/envoy?persist=false",
      headers: { "content-type": "application/json" },
      body: JSON.stringify(settings),
    });
    assert.equal(response.status, 200, response.body);
  }

  /** Waits for the handoff_done event that belongs to a handoff_live event. It may already be in the log. */
  async waitForHandoffDone({ handoff }: LogEvent): Promise<void> {
    await this.waitForEvent("handoff_done", (event) => event.handoff === handoff, 0);
  }

  async fetchStatus(): Promise<ServiceStatus> {
    const { body } = await fetchOnce({ path: this.epochd.apiSocket }, { path: "/v1/status" });
    const { services } = JSON.parse(body) as { services: Record<string, ServiceStatus> };
    return Object.values(services)[0]!;
  }

  getEpochPid(epoch: number): number {
    const spawned = this.epochd.log.events.findLast((event) =>
      event.event === "epoch_spawned" && event.epoch === epoch
    );
    assert.ok(spawned !== undefined, `epoch ${epoch} was never spawned`);
    return Number(spawned.pid);
  }

  /** Waits until epochd has copies of a listener's sockets. It fetches them just after the commit. */
  async waitForKeptSockets(listener: Target = { port: this.listenPort }, count = 1): Promise<void> {
    await until("epochd has kept the listen sockets", () => countListenSockets(this.epochd.pid, listener) === count);
  }

  /** Signals the serving epoch once epochd has kept its socket. Returns the log position just before the signal. */
  async crashEpoch(epoch: number, signal: Deno.Signal = "SIGKILL"): Promise<number> {
    await this.waitForKeptSockets();
    const since = this.getLogPosition();
    Deno.kill(this.getEpochPid(epoch), signal);
    return since;
  }

  /**
   * Calls `failHandoff`, and asserts that the serving epoch keeps its pid and an open stream, and that it
   * responds to every request to the admin address meanwhile.
   */
  async assertServingEpochUnaffected<T>(failHandoff: () => Promise<T>): Promise<T> {
    const [serving] = (await this.fetchStatus()).epochs;
    const held = this.traffic.hold();
    await held.opened;
    const since = this.getLogPosition();
    const adminResults = new Set<unknown>();
    let isDone = false;
    const polling = (async () => {
      do {
        adminResults.add(await serverInfo(this.admin).then(({ epoch }) => epoch, String));
        await pause(25);
      } while (!isDone);
    })();
    const result = await failHandoff().finally(() => (isDone = true, polling));
    adminResults.add((await serverInfo(this.admin)).epoch);
    assert.deepEqual([...adminResults], [serving?.epoch]);
    const { epochs } = await this.assertHealthy(Number(serving?.epoch));
    assert.equal(epochs[0]?.pid, serving?.pid);
    assert.equal(this.countEvents("epoch_live", since), 0);
    await assertStreamCompletes(held);
    return result;
  }

  /** Waits until the given number of further requests has succeeded. */
  async waitForMoreRequests(requests = 50): Promise<void> {
    const seen = this.traffic.snapshot();
    const wanted = seen.requests - seen.failed + requests;
    await until(`${requests} more requests have succeeded`, () => {
      const now = this.traffic.snapshot();
      return now.requests - now.failed >= wanted;
    });
  }

  /**
   * Asserts that `epoch` becomes the only epoch, is ready, has a fresh ready marker, has cleared INITIALIZING and
   * serves requests. Returns the service's status.
   */
  async assertHealthy(epoch: number): Promise<ServiceStatus> {
    // With xDS listeners, the service becomes ready shortly after LIVE, when epochd has queried them.
    const status = await until(`epoch ${epoch} is the only epoch and is ready`, async () => {
      const current = await this.fetchStatus();
      return current.phase === "serving" && current.ready && current.epochs.length === 1 && current;
    });
    assert.equal(status.epochs[0]?.epoch, epoch);
    // The ready marker file is written shortly after LIVE. Until then it is missing or names the previous epoch.
    await until("the ready marker names this epoch", () => {
      this.assertReadyMarker(epoch);
      return true;
    });
    assert.equal(readSharedMemoryFlags(this.epochd.baseId) & 1n, 0n, "INITIALIZING is still set");
    await this.waitForMoreRequests();
    return status;
  }

  /** Asserts that the ready marker names `epoch` and is less than 10 s old. */
  assertReadyMarker(epoch: number): void {
    const [unixMs, of] = Deno.readTextFileSync(this.epochd.readyMarker).trim().split(" ").map(Number);
    assert.equal(of, epoch, "the ready marker names another epoch");
    assert.ok(Date.now() - (unixMs ?? 0) < 10_000, "the ready marker is stale");
  }

  hasReadyMarker(): boolean {
    try {
      return Deno.statSync(this.epochd.readyMarker).isFile;
    } catch {
      return false;
    }
  }

  /** Writes a valid new bootstrap, waits for its handoff to complete and returns the new epoch's number. */
  async editBootstrapAndAwaitHandoff(change: Partial<BootstrapOptions> = {}): Promise<number> {
    const generation = `good-${++this.#generations}`;
    const since = this.getLogPosition();
    this.writeBootstrap({ ...change, generation });
    const live = await this.waitForEvent("handoff_live", undefined, since);
    await until(
      `responses come from the bootstrap ${generation}`,
      () => this.traffic.snapshot().generations.includes(generation),
    );
    await this.waitForEvent("handoff_done", (event) => event.handoff === live.handoff, since);
    return Number(live.to);
  }
}
