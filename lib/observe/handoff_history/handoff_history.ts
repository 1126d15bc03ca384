import type { TriggerSource } from "../../core/model/event.ts";
import { type HandoffRecord, HandoffTracker, type OpenHandoffRecord } from "./handoff_tracker.ts";
import { HandoffHistoryFile } from "./history_file.ts";
import type { ConnectionCount } from "../telemetry_source.ts";
import type { RecordedFact } from "../record.ts";

export interface HandoffHistoryOptions {
  readonly pid: number;
  /** Returns the directory that holds a service's handoff history. */
  readonly getDirectory: (service: string) => string | undefined;
  /** Reads connection counts from Envoy's admin interface, with a timeout. */
  readonly connectionCount: (service: string) => Promise<ConnectionCount | undefined>;
  readonly onError: (problem: string) => void;
  /** Called with each completed entry as it is written. */
  readonly onWritten?: (entry: HandoffRecord) => void;
  readonly pollMs?: number;
}

/** How often to poll a draining predecessor's connection count, so that the last value before it exits is known. */
const DEFAULT_POLL_MS = 2_000;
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
  rollback: "binary rollback",
  retry: "epochd",
  slot: "active slot change",
  verdict: "rollback after a bad verdict",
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
 * entry, and writes it when the handoff completes. Never delays a handoff: a count that Envoy does not return in time
 * is omitted.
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
      else if (kind === "ended") this.#trackWrite(this.#finalizeAndAppendEntry(entry));
    }
  };

  recordRequester(requestId: string, who: string, reason?: string, clientProcess?: string): void {
    this.#requesters.set(requestId, { who, reason, peer: clientProcess });
    if (this.#requesters.size > MAX_REQUESTERS) this.#requesters.delete(this.#requesters.keys().next().value!);
  }

  /** Returns up to `limit` handoffs: first those in progress, then completed ones, each newest first. */
  async recent(services: readonly string[], limit: number): Promise<readonly HandoffRecord[]> {
    const kept = await Promise.all(
      services.map((service) => this.#getOrCreateHistoryFile(service)?.readNewestEntries(limit) ?? []),
    );
    const past = kept.flat().sort((a, b) => a.beganAt < b.beganAt ? 1 : a.beganAt > b.beganAt ? -1 : 0);
    return [...this.#tracker.inProgress().map((entry) => this.#withRequester(entry)), ...past].slice(0, limit);
  }

  /** Records handoffs that are still in progress as `cut_short`, and resolves when all entries are written. */
  async finishOpenEntriesAndFlush(): Promise<void> {
    for (const entry of this.#tracker.closeOpenEntriesAsCutShort()) {
      this.#trackWrite(this.#finalizeAndAppendEntry(entry));
    }
    await Promise.all(this.#writing);
  }

  #startPollingConnections(entry: OpenHandoffRecord): void {
    void this.#sampleDrainingConnectionCount(entry).then((draining) => {
      if (draining !== undefined) entry.connectionsAtDrain = draining;
    });
    this.#polls.set(
      entry,
      setInterval(() => void this.#sampleDrainingConnectionCount(entry), this.options.pollMs ?? DEFAULT_POLL_MS),
    );
  }

  async #sampleDrainingConnectionCount(entry: OpenHandoffRecord): Promise<number | undefined> {
    const draining = (await this.options.connectionCount(entry.service).catch(() => undefined))?.draining;
    if (draining !== undefined && entry.outcome === "in_progress") entry.connectionsAtEnd = draining;
    return draining;
  }

  async #finalizeAndAppendEntry(entry: HandoffRecord): Promise<void> {
    const { connectionsAtEnd } = entry;
    const polls = this.#polls.get(entry);
    clearInterval(polls);
    this.#polls.delete(entry);
    // After the parent exits, Envoy keeps reporting its connection count until the next stats flush. That is the most
    // recent value available.
    const last = entry.outcome === "done"
      ? await this.options.connectionCount(entry.service).catch(() => undefined)
      : undefined;
    const atEnd = last?.draining !== undefined && last.draining > 0 ? last.draining : connectionsAtEnd;
    const { pid, onWritten } = this.options;
    const completed = { ...this.#withRequester(entry), connectionsAtEnd: atEnd, pid };
    onWritten?.(completed);
    await this.#getOrCreateHistoryFile(entry.service)?.append(completed);
  }

  #withRequester(entry: HandoffRecord): HandoffRecord {
    const requesters = entry.requests.map((request) => this.#requesters.get(request)).filter((one) =>
      one !== undefined
    );
    const joinUnique = (values: readonly (string | undefined)[]) =>
      [...new Set(values.filter((value) => value !== undefined))].join(", ");
    const reason = joinUnique(requesters.map((one) => one.reason));
    const peer = joinUnique(requesters.map((one) => one.peer));
    return {
      ...entry,
      who: requesters.length > 0 ? joinUnique(requesters.map((one) => one.who)) : defaultRequesters[entry.source],
      ...(peer === "" ? {} : { peer }),
      ...(reason === "" ? {} : { reason }),
    };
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
