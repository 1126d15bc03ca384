import type { TriggerSource } from "../../core/model/event.ts";
import { LedgerBook, type LedgerEntry, type OpenEntry } from "./ledger.ts";
import { LedgerFile } from "./ledger_file.ts";
import type { ConnectionCount } from "../observed.ts";
import type { RecordedFact } from "../record.ts";

export interface LedgerKeeperOptions {
  readonly pid: number;
  /** Returns the directory that holds a service's handoff history. */
  readonly directoryOf: (service: string) => string | undefined;
  /** Reads connection counts from Envoy's admin interface, with a timeout. */
  readonly connectionCount: (service: string) => Promise<ConnectionCount | undefined>;
  readonly problem: (problem: string) => void;
  /** Called with each completed entry as it is written. */
  readonly written?: (entry: LedgerEntry) => void;
  readonly pollMs?: number;
}

/** How often to poll a draining predecessor's connection count, so that the last value before it exits is known. */
const DEFAULT_POLL_MS = 2_000;
const MOST_CREDITS = 500;

const origins: Readonly<Record<TriggerSource | "join", string>> = {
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
interface Credit {
  readonly who: string;
  readonly reason: string | undefined;
  readonly peer: string | undefined;
}

/**
 * Records the handoff history of running services. Adds the requester and the predecessor's connection counts to each
 * entry, and writes it when the handoff completes. Never delays a handoff: a count that Envoy does not return in time
 * is omitted.
 */
export class LedgerKeeper {
  readonly #book = new LedgerBook();
  readonly #files = new Map<string, LedgerFile>();
  readonly #credits = new Map<string, Credit>();
  readonly #polls = new Map<OpenEntry, ReturnType<typeof setInterval>>();
  readonly #writing = new Set<Promise<void>>();

  constructor(private readonly options: LedgerKeeperOptions) {}

  readonly observe = (record: RecordedFact): void => {
    for (const { kind, entry } of this.#book.take(record)) {
      if (kind === "live") this.#watch(entry);
      else if (kind === "ended") this.#track(this.#write(entry));
    }
  };

  credit(request: string, who: string, reason?: string, peer?: string): void {
    this.#credits.set(request, { who, reason, peer });
    if (this.#credits.size > MOST_CREDITS) this.#credits.delete(this.#credits.keys().next().value!);
  }

  /** Returns up to `limit` handoffs: first those in progress, then completed ones, each newest first. */
  async recent(services: readonly string[], limit: number): Promise<readonly LedgerEntry[]> {
    const kept = await Promise.all(services.map((service) => this.#fileOf(service)?.read(limit) ?? []));
    const past = kept.flat().sort((a, b) => a.beganAt < b.beganAt ? 1 : a.beganAt > b.beganAt ? -1 : 0);
    return [...this.#book.open().map((entry) => this.#credited(entry)), ...past].slice(0, limit);
  }

  /** Records handoffs that are still in progress as `cut_short`, and resolves when all entries are written. */
  async close(): Promise<void> {
    for (const entry of this.#book.cutShort()) this.#track(this.#write(entry));
    await Promise.all(this.#writing);
  }

  #watch(entry: OpenEntry): void {
    void this.#look(entry).then((draining) => {
      if (draining !== undefined) entry.connectionsAtDrain = draining;
    });
    this.#polls.set(entry, setInterval(() => void this.#look(entry), this.options.pollMs ?? DEFAULT_POLL_MS));
  }

  async #look(entry: OpenEntry): Promise<number | undefined> {
    const draining = (await this.options.connectionCount(entry.service).catch(() => undefined))?.draining;
    if (draining !== undefined && entry.outcome === "under_way") entry.connectionsAtEnd = draining;
    return draining;
  }

  async #write(entry: LedgerEntry): Promise<void> {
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
    const { pid, written } = this.options;
    const whole = { ...this.#credited(entry), connectionsAtEnd: atEnd, pid };
    written?.(whole);
    await this.#fileOf(entry.service)?.append(whole);
  }

  #credited(entry: LedgerEntry): LedgerEntry {
    const credits = entry.requests.map((request) => this.#credits.get(request)).filter((one) => one !== undefined);
    const each = (values: readonly (string | undefined)[]) =>
      [...new Set(values.filter((value) => value !== undefined))].join(", ");
    const reason = each(credits.map((one) => one.reason));
    const peer = each(credits.map((one) => one.peer));
    return {
      ...entry,
      who: credits.length > 0 ? each(credits.map((one) => one.who)) : origins[entry.source],
      ...(peer === "" ? {} : { peer }),
      ...(reason === "" ? {} : { reason }),
    };
  }

  #fileOf(service: string): LedgerFile | undefined {
    const directory = this.options.directoryOf(service);
    if (directory === undefined) return undefined;
    const known = this.#files.get(directory);
    if (known !== undefined) return known;
    const file = new LedgerFile({ directory, problem: this.options.problem });
    this.#files.set(directory, file);
    return file;
  }

  #track(work: Promise<void>): void {
    this.#writing.add(work);
    void work.finally(() => this.#writing.delete(work));
  }
}
