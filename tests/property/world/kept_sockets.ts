/**
 * Simulates the copies of listen sockets that one supervisor keeps, as lib/adapters/relay/kept_sockets.ts does.
 *
 * @module
 */

import type { EventData } from "../../../lib/core/model/event.ts";
import type { Random } from "./random.ts";
import type { Scheduler } from "./scheduler.ts";

/** How long the copies are held without a serving epoch. */
export const HOLD_MS = 5_000;
const POLL_MS = 500;

export class SimulatedKeptSockets {
  /** The epoch that the copies are from, or undefined if none are held. */
  epoch: number | undefined;
  #isWanted = false;
  #serving: number | undefined;
  #changes = 0;
  /** Whether the last Envoy that was spawned got the copies and has not been committed. */
  #isLent = false;

  constructor(
    private readonly scheduler: Scheduler,
    private readonly random: Random,
    private readonly submit: (event: EventData) => void,
  ) {}

  setWanted(isWanted: boolean): void {
    this.#isWanted = isWanted;
    this.setServingEpoch(this.#serving);
    if (!isWanted) this.#hold(undefined);
  }

  /** Fetches the sockets of an epoch that has been committed, or lets the copies expire if none serves. */
  setServingEpoch(epoch: number | undefined): void {
    const change = ++this.#changes;
    this.#serving = epoch;
    if (epoch !== undefined) this.#isLent = false;
    const afterMs = epoch === undefined ? HOLD_MS - this.random.between(0, POLL_MS) : this.random.between(0, POLL_MS);
    this.scheduler.schedule(afterMs, () => change === this.#changes && this.#isWanted && this.#hold(epoch));
  }

  /**
   * Lends the copies to a new Envoy. Epoch 0 never asks for them, so they are closed, which resets the queued
   * connections. Returns false if that happens although no Envoy has tried to inherit them.
   */
  lend(epoch: number): boolean {
    const isWasted = epoch === 0 && this.epoch !== undefined && !this.#isLent;
    this.#isLent = epoch > 0 && this.#serving === undefined;
    if (epoch === 0) this.#hold(undefined);
    return !isWasted;
  }

  #hold(epoch: number | undefined): void {
    if (epoch === this.epoch) return;
    this.epoch = epoch;
    this.submit({ kind: "sockets_kept", epoch });
  }
}
