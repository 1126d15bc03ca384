import { type HandoffRecord, HandoffTracker, type OpenHandoffRecord } from "./handoff_tracker.ts";
import type { DrainingStatus } from "../../core/status/status.ts";
import type { RecordedFact } from "../record.ts";
import type { TriggerSource } from "../../core/model/desired.ts";

export interface HandoffHistoryOptions {
  readonly pid: number;
  /** Called when a handoff has begun, and when it has ended. */
  readonly save: (handoff: HandoffRecord) => void;
  readonly getDrainingEpochs: (service: string) => readonly DrainingStatus[];
  readonly pollMs?: number;
}

/** How often to copy the connection counts from the status. An empty predecessor runs for one second. */
const DEFAULT_POLL_MS = 250;
const MAX_REQUESTERS = 500;

const defaultRequesters: Readonly<Record<TriggerSource | "join", string>> = {
  signal: "SIGHUP",
  bootstrap: "watched bootstrap",
  binary: "watched executable",
  files: "watched file referenced by the bootstrap",
  config: "watched epochd.yaml",
  api: "API",
  push: "pushed executable",
  recovery: "epochd",
  rollback: "rollback",
  retry: "epochd",
  slot: "active slot change",
  probation: "failed probation",
  join: "takeover from another supervisor",
};

/** The API caller behind a request id. */
interface Requester {
  readonly who: string;
  readonly reason: string | undefined;
  readonly peer: string | undefined;
}

/**
 * Records the handoff history of running services. Adds the requester and the predecessor's connection counts to each
 * entry.
 */
export class HandoffHistory {
  readonly #tracker = new HandoffTracker();
  readonly #requesters = new Map<string, Requester>();
  readonly #polls = new Map<OpenHandoffRecord, ReturnType<typeof setInterval>>();

  constructor(private readonly options: HandoffHistoryOptions) {}

  readonly observe = (record: RecordedFact): void => {
    for (const { kind, entry } of this.#tracker.apply(record)) {
      if (kind === "live") this.#startPollingConnections(entry);
      else this.#stopPollingConnections(entry);
      if (kind === "began" || kind === "ended") this.options.save(this.#complete(entry));
    }
  };

  recordRequester(requestId: string, who: string, reason?: string, clientProcess?: string): void {
    this.#requesters.set(requestId, { who, reason, peer: clientProcess });
    if (this.#requesters.size > MAX_REQUESTERS) this.#requesters.delete(this.#requesters.keys().next().value!);
  }

  /** Returns the handoffs in progress. */
  listOpen(): readonly HandoffRecord[] {
    return this.#tracker.inProgress().map((entry) => this.#complete(entry));
  }

  /** Saves the handoffs that are still in progress as `cut_short`. */
  close(): void {
    for (const entry of this.#tracker.closeOpenEntriesAsCutShort()) {
      this.#stopPollingConnections(entry);
      this.options.save(this.#complete(entry));
    }
  }

  #startPollingConnections(entry: OpenHandoffRecord): void {
    const { getDrainingEpochs, pollMs = DEFAULT_POLL_MS } = this.options;
    const copyCounts = () => {
      const drain = getDrainingEpochs(entry.service).find(({ epoch }) => epoch === entry.from);
      entry.connectionsAtDrain ??= drain?.connections;
      entry.connectionsAtEnd = drain?.busyConnections ?? entry.connectionsAtEnd;
    };
    this.#polls.set(entry, setInterval(copyCounts, pollMs));
  }

  #stopPollingConnections(entry: HandoffRecord): void {
    clearInterval(this.#polls.get(entry));
    this.#polls.delete(entry);
  }

  /** Returns who asked for a handoff, and why. */
  findRequester(
    source: HandoffRecord["source"],
    requests: readonly string[],
  ): { readonly who: string; readonly peer?: string; readonly reason?: string } {
    const requesters = requests.map((request) => this.#requesters.get(request)).filter((one) => one !== undefined);
    const joinUnique = (values: readonly (string | undefined)[]) =>
      [...new Set(values.filter((value) => value !== undefined))].join(", ");
    const reason = joinUnique(requesters.map((one) => one.reason));
    const peer = joinUnique(requesters.map((one) => one.peer));
    return {
      who: requesters.length > 0 ? joinUnique(requesters.map((one) => one.who)) : defaultRequesters[source],
      ...(peer === "" ? {} : { peer }),
      ...(reason === "" ? {} : { reason }),
    };
  }

  #complete(entry: HandoffRecord): HandoffRecord {
    return { ...entry, ...this.findRequester(entry.source, entry.requests), pid: this.options.pid };
  }
}
