import type { ConfigSource } from "../../config/rules/change.ts";

/** A configuration change that was refused. */
export interface RefusedChange {
  readonly at: string;
  readonly who: string;
  readonly reason?: string;
  readonly source: ConfigSource;
  readonly refusal: { readonly name: string; readonly detail: string };
}

const MAX_ENTRIES = 20;

/** Keeps the most recent refused configuration changes in memory. */
export class RefusedChanges {
  #newestFirst: readonly RefusedChange[] = [];

  get newestFirst(): readonly RefusedChange[] {
    return this.#newestFirst;
  }

  /** Records a refusal that happened at `wallMs` (Unix milliseconds). */
  add(wallMs: number, change: Omit<RefusedChange, "at">): void {
    this.#newestFirst = [{ at: new Date(wallMs).toISOString(), ...change }, ...this.#newestFirst].slice(0, MAX_ENTRIES);
  }
}
