/**
 * Builds handoff history entries from facts. An entry is open from the start of a handoff until the predecessor exits.
 *
 * @module
 */

import type { TriggerSource } from "../../core/model/event.ts";
import type { Fact } from "../../core/model/fact.ts";
import type { PodSlot } from "../../core/model/peer_observation.ts";
import { type Refusal, refusal } from "../../core/model/refusal.ts";
import type { RecordedFact } from "../record.ts";
import { envoyVersion, formatExit } from "../../core/model/epoch.ts";

/** One handoff, as stored in `handoffs.jsonl`. Durations are in milliseconds, and `beganAt` is ISO 8601. */
export interface LedgerEntry {
  readonly service: string;
  /** Handoff number, counted from 1 by each supervisor. Absent if the handoff took over from a peer's epoch. */
  readonly handoff?: number;
  readonly from: number;
  readonly to: number;
  /** The pod slot that took over or tried to. */
  readonly slot?: PodSlot;
  /** What triggered the handoff. `join` means that this supervisor started by taking over from a peer. */
  readonly source: TriggerSource | "join";
  readonly requests: readonly string[];
  /** The API client, signal or watched file that requested the handoff. */
  readonly who?: string;
  /** The client's process credentials, if the request came over the unix socket. */
  readonly peer?: string;
  /** The reason that the caller gave. If `source` is `verdict`, the traffic statistics that caused the rollback. */
  readonly reason?: string;
  readonly beganAt: string;
  readonly outcome: "under_way" | "done" | "failed" | "cut_short";
  readonly refusal?: Refusal;
  readonly bootstrapDigest?: string;
  readonly binaryDigest?: string;
  /** Envoy version of the predecessor. `envoyVersion` is that of the successor. */
  readonly fromVersion?: string;
  readonly envoyVersion?: string;
  readonly preflightMs?: number;
  readonly startMs?: number;
  readonly liveMs?: number;
  readonly drainMs?: number;
  /**
   * The predecessor's open connections when its drain began. `connectionsAtEnd` is the last count that Envoy reported
   * before the predecessor exited, which can be up to `stats_flush_interval` old.
   */
  readonly connectionsAtDrain?: number;
  readonly connectionsAtEnd?: number;
  /** PID of the supervisor that wrote the entry. */
  readonly pid?: number;
}

export type OpenEntry = { -readonly [K in keyof LedgerEntry]: LedgerEntry[K] };

/** A change that a fact made to a history entry. */
export interface Taken {
  readonly kind: "began" | "live" | "ended";
  readonly entry: OpenEntry;
}

/** Tracks the handoffs in progress and fills in their history entries as facts arrive. Does no I/O. */
export class LedgerBook {
  readonly #open = new Map<string, OpenEntry>();
  /** Envoy version of the epoch that most recently became LIVE, by service. */
  readonly #versions = new Map<string, string>();
  /** Explanation of the most recent traffic verdict, by service. Becomes the `reason` of a rollback. */
  readonly #verdicts = new Map<string, string>();

  /** Applies one fact and returns the entries that it opened, marked LIVE or closed. */
  take(record: RecordedFact): readonly Taken[] {
    const { service, fact } = record;
    switch (fact.kind) {
      case "handoff_began": {
        const { handoff, from, to, slot, source, requests } = fact;
        const reason = source === "verdict" ? this.#verdicts.get(service) : undefined;
        return [this.#begin(record, { handoff, from, to, source, requests, slot, reason })];
      }
      case "epoch_judged":
        this.#verdicts.set(service, fact.why);
        return [];
      case "handoff_live": {
        const entry = this.#find(service, fact.handoff);
        if (entry === undefined) return [];
        entry.liveMs = tenths(fact.tookMs);
        return [{ kind: "live", entry }];
      }
      case "handoff_done":
        return this.#end(this.#find(service, fact.handoff), { outcome: "done", drainMs: tenths(fact.drainedMs) });
      case "handoff_failed":
        return this.#end(this.#find(service, fact.handoff), { outcome: "failed", refusal: fact.refusal });
      case "ended":
        // The service has stopped, so epochd will not see a draining predecessor exit.
        return this.#of(service).flatMap((entry) => this.#end(entry, { outcome: "cut_short" }));
      case "epoch_live":
        return this.#live(record, fact);
      default:
        return this.#ofPods(record) ?? this.#details(service, fact);
    }
  }

  /** Returns the handoffs in progress, newest first. */
  open(): readonly LedgerEntry[] {
    return [...this.#open.values()].reverse();
  }

  /** Closes all open entries as `cut_short` and returns them. Called when the supervisor exits. */
  cutShort(): readonly LedgerEntry[] {
    const all = [...this.#open.values()];
    return all.flatMap((entry) => this.#end(entry, { outcome: "cut_short" })).map(({ entry }) => entry);
  }

  #begin(
    { service, wallMs }: RecordedFact,
    rest: Pick<OpenEntry, "from" | "to" | "slot" | "source" | "requests" | "handoff" | "reason">,
  ): Taken {
    const fromVersion = this.#versions.get(service);
    const entry: OpenEntry = {
      service,
      ...rest,
      beganAt: new Date(wallMs).toISOString(),
      outcome: "under_way",
      fromVersion,
    };
    this.#open.set(keyOf(service, rest.handoff), entry);
    return { kind: "began", entry };
  }

  #live({ service, wallMs }: RecordedFact, fact: Extract<Fact, { kind: "epoch_live" }>): readonly Taken[] {
    const version = envoyVersion(fact.version);
    const entry = this.#starting(service);
    this.#versions.set(service, version);
    if (entry === undefined) return [];
    entry.startMs = tenths(fact.tookMs);
    entry.envoyVersion = version;
    if (entry.source !== "join") return [];
    entry.liveMs = Math.max(entry.startMs, wallMs - Date.parse(entry.beganAt));
    return [{ kind: "live", entry }];
  }

  /**
   * Tracks a handoff from a peer's epoch, which the core reports with different facts than a local handoff. Returns
   * undefined if the fact is not about one.
   */
  #ofPods(record: RecordedFact): readonly Taken[] | undefined {
    const { service, fact } = record;
    const entry = this.#find(service, undefined);
    if (fact.kind === "start_began") {
      const before = this.#end(entry, { outcome: "cut_short" });
      // A takeover between two slots already has an entry, opened by `handoff_began`.
      if (fact.cause !== "join" || this.#starting(service) !== undefined) return before;
      return [...before, this.#begin(record, { from: fact.epoch - 1, to: fact.epoch, source: "join", requests: [] })];
    }
    if (entry === undefined) return undefined;
    switch (fact.kind) {
      case "peer_ended":
        return this.#end(entry, { outcome: "done", drainMs: tenths(fact.drainedMs) });
      case "peer_lost":
        return this.#end(entry, { outcome: "cut_short", drainMs: tenths(fact.drainedMs) });
      case "peer_overdue":
        return this.#end(entry, { outcome: "cut_short" });
      case "preflight_refused":
        if (entry.liveMs !== undefined) return undefined;
        return this.#end(entry, { outcome: "failed", refusal: fact.refusal, preflightMs: tenths(fact.tookMs) });
      case "epoch_exited":
        if (fact.role !== "child" || entry.liveMs !== undefined) return undefined;
        return this.#end(entry, {
          outcome: "failed",
          refusal: refusal("child_died", `epoch ${fact.epoch} died before it was LIVE: ${formatExit(fact.exit)}`),
        });
      default:
        return undefined;
    }
  }

  #details(service: string, fact: RecordedFact["fact"]): readonly Taken[] {
    const entry = this.#starting(service);
    if (entry === undefined) return [];
    if (fact.kind === "preflight_passed") {
      entry.preflightMs = tenths(fact.tookMs);
      entry.bootstrapDigest = fact.bootstrapDigest;
      entry.binaryDigest = fact.binaryDigest;
    } else if (fact.kind === "preflight_refused") entry.preflightMs = tenths(fact.tookMs);
    return [];
  }

  #end(entry: OpenEntry | undefined, end: Partial<LedgerEntry>): readonly Taken[] {
    if (entry === undefined) return [];
    this.#open.delete(keyOf(entry.service, entry.handoff));
    return [{ kind: "ended", entry: Object.assign(entry, end) }];
  }

  #find(service: string, handoff: number | undefined): OpenEntry | undefined {
    return this.#open.get(keyOf(service, handoff));
  }

  #of(service: string): readonly OpenEntry[] {
    return [...this.#open.values()].filter((entry) => entry.service === service);
  }

  /** Returns the service's open entry whose successor is not LIVE yet. */
  #starting(service: string): OpenEntry | undefined {
    const newest = this.#of(service).at(-1);
    return newest?.liveMs === undefined ? newest : undefined;
  }
}

function keyOf(service: string, handoff: number | undefined): string {
  return `${service} ${handoff ?? "join"}`;
}

/** Rounds to a tenth of a millisecond. The clock's nanosecond precision is noise to a reader. */
function tenths(ms: number): number {
  return Math.round(ms * 10) / 10;
}
