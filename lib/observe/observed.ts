// Owns: what the API may ask of those who watch the services, as an interface. Must not: import any of them.

import type { LedgerEntry } from "./ledger/ledger.ts";

/** One answered request to epochd's own API; `route` is the pattern, never the path. */
export interface ApiRequest {
  readonly route: string;
  readonly method: string;
  readonly code: number;
}

/** Downstream connections of one service, admin's not among them. */
export interface ConnectionCount {
  /** Of every epoch. */
  readonly active: number;
  /** Of these, the predecessor's, as Envoy told it at its last flush of statistics; absent where none drains. */
  readonly draining?: number;
}

/** The parameters of Envoy's /stats/prometheus that epochd passes on. */
export interface ScrapeQuery {
  readonly usedOnly: boolean;
  /** An RE2 expression for Envoy's own names of statistics; empty for all. */
  readonly filter: string;
}

export interface ScrapeRequest extends ScrapeQuery {
  readonly isAuthenticated: boolean;
  /** Aborted when the client has left or has its response. */
  readonly gone: AbortSignal;
}

export type EnvoyScrape =
  /** The complete text. Many clients share it, so it is kept compressed: 63 MB of 5,000 clusters take 2.5 MB. */
  | { readonly kind: "scraped"; readonly gzipChunks: readonly Uint8Array<ArrayBuffer>[] }
  | { readonly kind: "invalid_filter" | "unavailable"; readonly problem: string };

export interface Observed {
  /** The text of a scrape. */
  metrics(): Promise<{ readonly text: string; readonly type: string }>;
  readonly services: readonly string[];
  /** Envoy's own metrics, with counters and histograms that continue across epochs. */
  envoyMetrics(service: string, request: ScrapeRequest): Promise<EnvoyScrape>;
  countRequest(request: ApiRequest): void;
  /** Newest first; what is under way comes first. */
  handoffs(limit: number): Promise<readonly LedgerEntry[]>;
  /** Who is behind a request, for the ledger. */
  credit(request: string, who: string, reason?: string, peer?: string): void;
  /** By service; asked at most once a second, however many clients ask. Services that can't be asked are absent. */
  connections(): Promise<Readonly<Record<string, ConnectionCount>>>;
}
