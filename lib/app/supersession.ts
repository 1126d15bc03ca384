/**
 * Releases what a peer needs once it serves all services, because this supervisor may keep draining its epochs for a
 * long time. Takes everything back if the peer's Envoy disappears and this supervisor serves again.
 *
 * @module
 */

import type { RunningApi } from "../api/server.ts";
import type { Supervisor } from "../runtime/supervisor.ts";
import type { Upgrade } from "../runtime/upgrade/upgrade.ts";

export interface SupersessionPorts {
  readonly supervisor: Supervisor;
  readonly upgrade: Upgrade;
  readonly startApi: () => Promise<RunningApi | undefined>;
  /** Starts to watch epochd.yaml. Returns a function that stops the watch. */
  readonly watchConfig: () => () => void;
  readonly serviceWatches: { startWatches(): void; stopWatches(): void };
}

/** Runs the API and the file watches, as far as this supervisor is still responsible for them. */
export class Supersession {
  #api: RunningApi | undefined;
  #stopConfigWatch: (() => void) | undefined;
  #isHandedOver = false;
  #isClosed = false;
  /** Updates run one at a time, and not before `start`. */
  #queue: Promise<void> | undefined;

  constructor(private readonly ports: SupersessionPorts) {}

  get api(): RunningApi | undefined {
    return this.#api;
  }

  /** Starts the API and the watch of epochd.yaml. */
  async start(): Promise<void> {
    if (this.#isClosed) return;
    const { watchConfig, startApi } = this.ports;
    this.#stopConfigWatch = watchConfig();
    await (this.#queue = startApi().then((api) => void (this.#api = api)));
    await this.update();
  }

  /** Call this when a service was superseded or serves again, and when an upgrade has made progress. */
  update(): Promise<void> {
    return this.#queue === undefined ? Promise.resolve() : this.#queue = this.#queue.then(() => this.#apply());
  }

  async close(): Promise<void> {
    this.#isClosed = true;
    await this.#queue;
    this.#stopConfigWatch?.();
    await this.#api?.close();
  }

  async #apply(): Promise<void> {
    if (this.#isClosed) return;
    const { supervisor, upgrade, startApi, watchConfig, serviceWatches } = this.ports;
    if (supervisor.isFullyTakenOver) await upgrade.handOverIfTakenOver();
    const { isSuperseded } = supervisor;
    if (!isSuperseded) upgrade.failIfHandedOver();
    if (isSuperseded) this.#stopConfigWatch?.();
    this.#stopConfigWatch = isSuperseded ? undefined : this.#stopConfigWatch ?? watchConfig();
    if (upgrade.isHandedOver === this.#isHandedOver) return await this.#api?.setTcpListening(!isSuperseded);
    this.#isHandedOver = upgrade.isHandedOver;
    if (this.#isHandedOver) {
      serviceWatches.stopWatches();
      // The removal of the socket tells `epochd upgrade` and the new supervisor that systemd has been notified.
      await this.#api?.close();
      this.#api = undefined;
    } else {
      serviceWatches.startWatches();
      this.#api = await startApi();
    }
  }
}
