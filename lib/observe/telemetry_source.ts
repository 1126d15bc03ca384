/**
 * The interface through which the API reads metrics, handoff history and connection counts.
 *
 * @module
 */

import type { HandoffRecord } from "./handoff_history/handoff_tracker.ts";

/** A completed request to epochd's own API. `route` is the route pattern, not the actual path. */
export interface ApiRequest {
  readonly route: string;
  readonly method: string;
  readonly code: number;
}

/** Downstream connections of one service, excluding connections to the admin interface. */
export interface ConnectionCount {
  /** Total over all running epochs. It may lack those of a predecessor whose count is unknown. */
  readonly active: number;
  /**
   * How many of `active` belong to the draining epochs, as of their last poll. Absent if no epoch is draining or
   * the number is unknown.
   */
  readonly draining?: number;
  /** The keys that were set with POST /runtime_modify, if any. They are read from Envoy together with the counts. */
  readonly runtimeOverrides?: readonly string[];
}

/** A client's scrape, with the parameters of Envoy's /stats/prometheus that epochd passes on. */
export interface ScrapeRequest {
  readonly usedOnly: boolean;
  /** An RE2 expression matched against Envoy's internal stat names. Empty matches all. */
  readonly filter: string;
  /** Aborted when the client disconnects or has received its response. */
  readonly clientDisconnected: AbortSignal;
}

export type EnvoyScrape =
  /** The complete text, gzipped to save memory. For 5,000 clusters, 63 MB compress to 2.5 MB. */
  | { readonly kind: "scraped"; readonly gzipChunks: readonly Uint8Array<ArrayBuffer>[] }
  | { readonly kind: "invalid_filter" | "unavailable"; readonly problem: string };

export interface TelemetrySource {
  /** Renders epochd's own metrics in the Prometheus text format and returns the text with its content type. */
  metrics(): Promise<{ readonly text: string; readonly type: string }>;
  readonly services: readonly string[];
  /** Returns the serving Envoy's own metrics. */
  envoyMetrics(service: string, request: ScrapeRequest): Promise<EnvoyScrape>;
  countRequest(request: ApiRequest): void;
  /** Returns the handoffs in progress. */
  listOpenHandoffs(): readonly HandoffRecord[];
  /** Records who made a request, so that the handoff history can name them. */
  recordRequester(requestId: string, caller: string, reason?: string, clientProcess?: string): void;
  /** Returns connection counts by service, cached for one second. Omits services whose Envoy does not respond. */
  connections(): Promise<Readonly<Record<string, ConnectionCount>>>;
}
