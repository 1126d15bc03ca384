/**
 * Simulates the stand-in processes of one base id: which are running, and how each exits.
 *
 * @module
 */

import type { StandInEnd } from "../../../lib/core/model/event.ts";
import type { Scheduler } from "./scheduler.ts";
import type { Random } from "./random.ts";

interface StandIn {
  readonly attempt: number;
  readonly epoch: number;
  /** It waits for the name. */
  isReady: boolean;
  isUp: boolean;
}

export class StandIns {
  #living: StandIn[] = [];
  works = true;
  /** That ever lived at once: one that is replaced dies in a moment. */
  most = 0;

  constructor(
    readonly scheduler: Scheduler,
    readonly random: Random,
    /** A living Envoy has this slot's name. */
    readonly isTaken: (slot: number) => boolean,
    readonly ready: (attempt: number) => void,
    readonly began: (attempt: number) => void,
    readonly ended: (attempt: number, end: StandInEnd) => void,
  ) {}

  get count(): number {
    return this.#living.length;
  }

  /** Answers in the place of this epoch. */
  isUp(epoch: number): boolean {
    return this.#living.some((one) => one.isUp && one.epoch === epoch);
  }

  /** Takes the place of this epoch as soon as that one has ended. */
  awaits(epoch: number): boolean {
    return this.#living.some((one) => one.isReady && one.epoch === epoch);
  }

  holds(slot: number): boolean {
    return this.#living.some((one) => one.isUp && one.epoch % 3 === slot);
  }

  begin(attempt: number, epoch: number, timeoutMs: number, awaits: boolean): void {
    const one: StandIn = { attempt, epoch, isReady: false, isUp: false };
    this.#living.push(one);
    this.most = Math.max(this.most, this.#living.length);
    const { random, scheduler } = this;
    const take = () => {
      if (!this.#living.includes(one)) return;
      const isTaken = this.isTaken(epoch % 3) || this.holds(epoch % 3);
      if (awaits && this.works && !one.isReady) {
        one.isReady = true;
        this.ready(attempt);
      }
      if (awaits && this.works && isTaken) return scheduler.schedule(2, take);
      if (!this.works || isTaken) {
        return this.#end(one, {
          kind: this.works ? "name_taken" : "failed",
          problem: this.works ? "the name is taken" : "no such file",
        });
      }
      one.isUp = true;
      this.began(attempt);
    };
    scheduler.schedule(random.between(1, 25), take);
    scheduler.schedule(timeoutMs, () => this.#end(one, { kind: "bound_over" }));
  }

  /** Its successor has told it to. */
  terminate(epoch: number): void {
    for (const one of this.#living.filter((each) => each.isUp && each.epoch === epoch)) {
      this.#end(one, { kind: "terminated" });
    }
  }

  kill(attempt?: number): void {
    for (const one of this.#living.filter((each) => attempt === undefined || each.attempt === attempt)) {
      this.scheduler.schedule(
        this.random.between(0, 4),
        () => this.#end(one, { kind: "failed", problem: "signal SIGKILL" }),
      );
    }
  }

  #end(one: StandIn, end: StandInEnd): void {
    if (!this.#living.includes(one)) return;
    this.#living = this.#living.filter((other) => other !== one);
    this.scheduler.schedule(this.random.between(0, 20), () => this.ended(one.attempt, end));
  }
}
