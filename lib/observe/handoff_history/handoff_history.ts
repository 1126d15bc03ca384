import type { TriggerSource } from "../../core/model/event.ts";
import { type HandoffRecord, HandoffTracker, type OpenHandoffRecord } from "./handoff_tracker.ts";
import { HandoffHistoryFile } from "./history_file.ts";
import type { DrainingStatus } from "../../core/status/status.ts";
import type { RecordedFact } from "../record.ts";

export interface HandoffHistoryOptions {
  readonly pid: number;
  /** Returns the directory that holds a service's handoff history. */
  readonly getDirectory: (service: string) => string | undefined;
  readonly getDrainingEpochs: (service: string) => readonly DrainingStatus[];
  readonly onError: (problem: string) => void;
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
 * entry, and writes it when the handoff completes.
 */
export class HandoffHistory {
  readonly #tracker = new HandoffTracker();
  readonly #files = new Map<string, HandoffHistoryFile>();
  readonly #requesters = new Map<string, Requester>();
  readonly #polls = new Map<OpenHandoffRecord, ReturnType<typeof setInterval>>();
  readonly #writing = new Set<Promise<void>>();

  constructor(private readonly options: HandoffHistoryOptions) {}

  readonly observe = (record: RecordedFact): void => {
    for (const { kind, entry } of this.#tracker.apply(record)) {
      if (kind === "live") this.#startPollingConnections(entry);
      else this.#stopPollingConnections(entry);
      if (kind === "ended") this.#trackWrite(this.#finalizeAndAppendEntry(entry));
    }
  };

  recordRequester(requestId: string, who: string, reason?: string, clientProcess?: string): void {
    this.#requesters.set(requestId, { who, reason, peer: clientProcess });
    if (this.#requesters.size > MAX_REQUESTERS) this.#requesters.delete(this.#requesters.keys().next().value!);
  }

  /** Returns up to `limit` handoffs: first those in progress, then completed ones, each newest first. */
  async recent(services: readonly string[], limit: number): Promise<readonly HandoffRecord[]> {
    // An entry that is being written is no longer in progress, and not yet in its file.
    await Promise.all(this.#writing);
    const kept = await Promise.all(
      services.map((service) => this.#getOrCreateHistoryFile(service)?.readNewestEntries(limit) ?? []),
    );
    const past = kept.flat().sort((a, b) => a.beganAt < b.beganAt ? 1 : a.beganAt > b.beganAt ? -1 : 0);
    return [...this.#tracker.inProgress().map((entry) => this.#withRequester(entry)), ...past].slice(0, limit);
  }

  /** Records handoffs that are still in progress as `cut_short`, and resolves when all entries are written. */
  async finishOpenEntriesAndFlush(): Promise<void> {
    for (const entry of this.#tracker.closeOpenEntriesAsCutShort()) {
      this.#stopPollingConnections(entry);
      this.#trackWrite(this.#finalizeAndAppendEntry(entry));
    }
    await Promise.all(this.#writing);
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

  async #finalizeAndAppendEntry(entry: HandoffRecord): Promise<void> {
    const completed = { ...this.#withRequester(entry), pid: this.options.pid };
    await this.#getOrCreateHistoryFile(entry.service)?.append(completed);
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

  #withRequester(entry: HandoffRecord): HandoffRecord {
    return { ...entry, ...this.findRequester(entry.source, entry.requests) };
  }

  #getOrCreateHistoryFile(service: string): HandoffHistoryFile | undefined {
    const directory = this.options.getDirectory(service);
    if (directory === undefined) return undefined;
    const known = this.#files.get(directory);
    if (known !== undefined) return known;
    const file = new HandoffHistoryFile({ directory, onError: this.options.onError });
    this.#files.set(directory, file);
    return file;
  }

  #trackWrite(pendingWrite: Promise<void>): void {
    this.#writing.add(pendingWrite);
    void pendingWrite.finally(() => this.#writing.delete(pendingWrite));
  }
}
