import type { TimerName } from "../../core/model/event.ts";
import type { Clock } from "./ports.ts";

/**
 * The named timers of one service. Each firing carries a ticket number, so that a timer that is cleared while its event
 * is still queued can be ignored.
 */
export class Timers {
  readonly #running = new Map<TimerName, { readonly ticket: number; readonly cancel: () => void }>();
  #tickets = 0;

  constructor(readonly clock: Clock, readonly fire: (name: TimerName, ticket: number) => void) {}

  set(name: TimerName, afterMs: number): void {
    this.clear(name);
    const ticket = ++this.#tickets;
    // Round up, because the state machine would find the deadline not yet reached if the timer fired early.
    const cancel = this.clock.after(Math.max(0, Math.ceil(afterMs)), () => this.fire(name, ticket));
    this.#running.set(name, { ticket, cancel });
  }

  clear(name: TimerName): void {
    this.#running.get(name)?.cancel();
    this.#running.delete(name);
  }

  /** Returns true, once, if `ticket` belongs to the timer's latest `set` and the timer has not been cleared since. */
  consumeFiringIfCurrent(name: TimerName, ticket: number): boolean {
    if (this.#running.get(name)?.ticket !== ticket) return false;
    this.#running.delete(name);
    return true;
  }

  clearAll(): void {
    for (const { cancel } of this.#running.values()) cancel();
    this.#running.clear();
  }
}
