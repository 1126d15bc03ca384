/**
 * Implements the core's named timers on the virtual clock.
 *
 * @module
 */

import { allowedTimers } from "../../../lib/core/model/timers.ts";
import type { TimerName } from "../../../lib/core/model/event.ts";
import type { State } from "../../../lib/core/model/state.ts";
import type { Scheduler } from "./scheduler.ts";

export class VirtualTimers {
  readonly #running = new Map<TimerName, number>();
  #tickets = 0;

  constructor(private readonly scheduler: Scheduler, private readonly fire: (name: TimerName) => void) {}

  get names(): ReadonlySet<TimerName> {
    return new Set(this.#running.keys());
  }

  set(name: TimerName, afterMs: number): void {
    const ticket = ++this.#tickets;
    this.#running.set(name, ticket);
    this.scheduler.schedule(Math.max(0, Math.ceil(afterMs)), () => {
      if (this.#running.get(name) !== ticket) return;
      this.#running.delete(name);
      this.fire(name);
    });
  }

  clear(name: TimerName): void {
    this.#running.delete(name);
  }

  /**
   * Returns the running timers that should have been cleared in this state. The timers that refresh the readiness
   * marker file and the heartbeat file are always allowed.
   */
  unexpectedTimers(state: State): readonly TimerName[] {
    if (state.phase.kind === "ended") return [];
    const expected: readonly TimerName[] = [...allowedTimers(state), "marker", "heartbeat"];
    return [...this.#running.keys()].filter((name) => !expected.includes(name));
  }
}
