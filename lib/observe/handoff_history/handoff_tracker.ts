/**
 * Builds handoff history entries from facts. An entry is open from the start of a handoff until the predecessor exits,
 * so several can be open, and they close in any order.
 *
 * @module
 */

import type { CutReason } from "../../core/model/draining.ts";
import type { Fact } from "../../core/model/fact.ts";
import type { PodSlot } from "../../core/model/pod_slot.ts";
import { type Refusal, refusal } from "../../core/model/refusal.ts";
import type { RecordedFact } from "../record.ts";
import { extractEnvoyReleaseNumber, formatExit } from "../../core/model/epoch.ts";
import type { TriggerSource } from "../../core/model/desired.ts";

/** One handoff, as stored in the journal. Durations are in milliseconds, and `at` is when it began, in ISO 8601. */
export interface HandoffRecord {
  readonly service: string;
  /** Handoff number, counted from 1 by each supervisor. Absent if the predecessor was another supervisor's Envoy. */
  readonly handoff?: number;
  readonly from: number;
  readonly to: number;
  /** In a pod with two Envoy containers (slots a and b), the container that took over serving or tried to. */
  readonly slot?: PodSlot;
  /**
   * What triggered the handoff. `join` means that this supervisor started by taking over from another supervisor's
   * Envoy.
   */
  readonly source: TriggerSource | "join";
  readonly requests: readonly string[];
  /** The API client, signal or watched file that requested the handoff. */
  readonly who?: string;
  /** The client's process credentials, if the request came over the unix socket. */
  readonly peer?: string;
  /**
   * The reason that the caller gave. For an automatic rollback (`source` is `probation`), why the probation
   * failed.
   */
  readonly reason?: string;
  readonly at: string;
  /**
   * `cut_short`: the drain was cut (`cutReason`), or the supervisor exited before the handoff ended. `unknown`: another
   * supervisor began it, and has not recorded its end.
   */
  readonly outcome: "in_progress" | "done" | "failed" | "cut_short" | "unknown";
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
  /** The predecessor's open connections when its drain began. */
  readonly connectionsAtDrain?: number;
  /**
   * With `cutReason`, the connections that were cut. Otherwise those that were in use at the last poll, which is 0 for
   * a predecessor that was terminated because it was empty. Absent if unknown.
   */
  readonly connectionsAtEnd?: number;
  /** Why this supervisor terminated the predecessor although it had, or may have had, connections. */
  readonly cutReason?: CutReason;
  /** PID of the supervisor that wrote the entry. */
  readonly pid?: number;
}

export type OpenHandoffRecord = { -readonly [K in keyof HandoffRecord]: HandoffRecord[K] };

/** A change to a handoff history entry, caused by a state machine event. */
export interface RecordUpdate {
  readonly kind: "began" | "live" | "terminated" | "ended";
  readonly entry: OpenHandoffRecord;
}

/** Tracks the handoffs in progress and fills in their history entries as facts arrive. Does no I/O. */
export class HandoffTracker {
  readonly #open = new Map<string, OpenHandoffRecord>();
  /** Envoy version of the epoch that most recently became LIVE, by service. */
  readonly #versions = new Map<string, string>();
  /** Why the latest probation ended, by service. It becomes the `reason` of an automatic rollback. */
  readonly #probationReasons = new Map<string, string>();

  /**
   * Updates the handoff history from one state machine event. Returns the entries that the event opened, advanced or
   * closed.
   */
  apply(record: RecordedFact): readonly RecordUpdate[] {
    const { service, fact } = record;
    switch (fact.kind) {
      case "handoff_began": {
        const { handoff, from, to, slot, source, requests } = fact;
        const reason = source === "probation" ? fact.why ?? this.#probationReasons.get(service) : undefined;
        return [this.#openEntry(record, { handoff, from, to, source, requests, slot, reason })];
      }
      case "probation_ended":
        this.#probationReasons.set(service, fact.why);
        return [];
      case "handoff_live": {
        const entry = this.#findOpenEntry(service, fact.handoff);
        if (entry === undefined) return [];
        entry.liveMs = roundToTenths(fact.tookMs);
        return [{ kind: "live", entry }];
      }
      case "handoff_done":
        return this.#closeDrainedEntry(this.#findOpenEntry(service, fact.handoff), fact.drainedMs);
      case "predecessor_empty":
      case "drain_cut":
        return fact.isAborted ? [] : this.#onPredecessorTerminated(service, fact);
      case "handoff_failed":
        return this.#closeEntry(this.#findOpenEntry(service, fact.handoff), {
          outcome: "failed",
          refusal: fact.refusal,
        });
      case "ended":
        // The service has stopped, so epochd will not see a draining predecessor exit.
        return this.#entriesFor(service).flatMap((entry) => this.#closeEntry(entry, { outcome: "cut_short" }));
      case "epoch_live":
        return this.#onEpochLive(record, fact);
      default:
        return this.#trackCrossSupervisorHandoff(record) ?? this.#applyPreflightFact(service, fact);
    }
  }

  /** Returns the handoffs in progress, newest first. */
  inProgress(): readonly HandoffRecord[] {
    return [...this.#open.values()].reverse();
  }

  /** Closes all open entries as `cut_short` and returns them. Called when the supervisor exits. */
  closeOpenEntriesAsCutShort(): readonly HandoffRecord[] {
    const all = [...this.#open.values()];
    return all.flatMap((entry) => this.#closeEntry(entry, { outcome: "cut_short" })).map(({ entry }) => entry);
  }

  #openEntry(
    { service, wallMs }: RecordedFact,
    fields: Pick<OpenHandoffRecord, "from" | "to" | "slot" | "source" | "requests" | "handoff" | "reason">,
  ): RecordUpdate {
    const fromVersion = this.#versions.get(service);
    const entry: OpenHandoffRecord = {
      service,
      ...fields,
      at: new Date(wallMs).toISOString(),
      outcome: "in_progress",
      fromVersion,
    };
    this.#open.set(entryKey(service, fields.handoff), entry);
    return { kind: "began", entry };
  }

  #onEpochLive(
    { service, wallMs }: RecordedFact,
    fact: Extract<Fact, { kind: "epoch_live" }>,
  ): readonly RecordUpdate[] {
    const version = extractEnvoyReleaseNumber(fact.version);
    const entry = this.#findEntryWithStartingSuccessor(service);
    this.#versions.set(service, version);
    if (entry === undefined) return [];
    entry.startMs = roundToTenths(fact.tookMs);
    entry.envoyVersion = version;
    if (entry.source !== "join") return [];
    entry.liveMs = Math.max(entry.startMs, wallMs - Date.parse(entry.at));
    return [{ kind: "live", entry }];
  }

  /**
   * Tracks a hot restart from another supervisor's Envoy, which the state machine reports with different events than a
   * local one. Returns undefined for unrelated events.
   */
  #trackCrossSupervisorHandoff(record: RecordedFact): readonly RecordUpdate[] | undefined {
    const { service, fact } = record;
    const entry = this.#findOpenEntry(service, undefined);
    if (fact.kind === "start_began") {
      // The joined epoch keeps draining if its successor is restarted after a crash.
      const isStillDraining = entry?.liveMs !== undefined && fact.cause === "revival";
      const before = isStillDraining ? [] : this.#closeEntry(entry, { outcome: "cut_short" });
      // A takeover between the two containers of one pod already has a history entry, opened by `handoff_began`.
      if (fact.cause !== "join" || this.#findEntryWithStartingSuccessor(service) !== undefined) return before;
      return [
        ...before,
        this.#openEntry(record, { from: fact.epoch - 1, to: fact.epoch, source: "join", requests: [] }),
      ];
    }
    if (entry === undefined) return undefined;
    switch (fact.kind) {
      case "peer_ended":
        return fact.epoch === entry.from ? this.#closeDrainedEntry(entry, fact.drainedMs) : [];
      case "preflight_refused":
        if (entry.liveMs !== undefined) return undefined;
        return this.#closeEntry(entry, {
          outcome: "failed",
          refusal: fact.refusal,
          preflightMs: roundToTenths(fact.tookMs),
        });
      case "successor_incomplete":
        if (!fact.isAborted || entry.liveMs !== undefined) return undefined;
        return this.#closeEntry(entry, {
          outcome: "failed",
          refusal: refusal("successor_incomplete", `epoch ${fact.epoch} lacked ${fact.missing.join(", ")}`),
        });
      case "epoch_exited":
        if (fact.role !== "child" || entry.liveMs !== undefined) return undefined;
        return this.#closeEntry(entry, {
          outcome: "failed",
          refusal: refusal("child_died", `epoch ${fact.epoch} died before it was LIVE: ${formatExit(fact.exit)}`),
        });
      default:
        return undefined;
    }
  }

  #applyPreflightFact(service: string, fact: RecordedFact["fact"]): readonly RecordUpdate[] {
    const entry = this.#findEntryWithStartingSuccessor(service);
    if (entry === undefined) return [];
    if (fact.kind === "preflight_passed") {
      entry.preflightMs = roundToTenths(fact.tookMs);
      entry.bootstrapDigest = fact.bootstrapDigest;
      entry.binaryDigest = fact.binaryDigest;
    } else if (fact.kind === "preflight_refused") entry.preflightMs = roundToTenths(fact.tookMs);
    return [];
  }

  #onPredecessorTerminated(
    service: string,
    fact: Extract<Fact, { kind: "predecessor_empty" | "drain_cut" }>,
  ): readonly RecordUpdate[] {
    const entry = this.#entriesFor(service).find(({ from, liveMs }) => from === fact.epoch && liveMs !== undefined);
    if (entry === undefined) return [];
    entry.connectionsAtEnd = fact.kind === "drain_cut" ? fact.connections : 0;
    if (fact.kind === "drain_cut" && fact.connections !== 0) entry.cutReason = fact.why;
    return [{ kind: "terminated", entry }];
  }

  #closeDrainedEntry(entry: OpenHandoffRecord | undefined, drainedMs: number): readonly RecordUpdate[] {
    const outcome = entry?.cutReason === undefined ? "done" : "cut_short";
    return this.#closeEntry(entry, { outcome, drainMs: roundToTenths(drainedMs) });
  }

  #closeEntry(entry: OpenHandoffRecord | undefined, finalFields: Partial<HandoffRecord>): readonly RecordUpdate[] {
    if (entry === undefined) return [];
    this.#open.delete(entryKey(entry.service, entry.handoff));
    return [{ kind: "ended", entry: Object.assign(entry, finalFields) }];
  }

  #findOpenEntry(service: string, handoff: number | undefined): OpenHandoffRecord | undefined {
    return this.#open.get(entryKey(service, handoff));
  }

  #entriesFor(service: string): readonly OpenHandoffRecord[] {
    return [...this.#open.values()].filter((entry) => entry.service === service);
  }

  /** Returns the service's open entry whose successor is not LIVE yet. */
  #findEntryWithStartingSuccessor(service: string): OpenHandoffRecord | undefined {
    const newest = this.#entriesFor(service).at(-1);
    return newest?.liveMs === undefined ? newest : undefined;
  }
}

function entryKey(service: string, handoff: number | undefined): string {
  return `${service} ${handoff ?? "join"}`;
}

/** Rounds to a tenth of a millisecond. The clock's nanosecond precision is noise to a reader. */
function roundToTenths(ms: number): number {
  return Math.round(ms * 10) / 10;
}
