import { gzipSync } from "node:zlib";
import type { HandoffRecord } from "../../../../lib/observe/handoff_history/handoff_tracker.ts";
import type {
  ApiRequest,
  ConnectionCount,
  EnvoyScrape,
  ScrapeRequest,
  TelemetrySource,
} from "../../../../lib/observe/telemetry_source.ts";

/**
 * A fake source of metrics and handoff history. It returns the values that the test sets and records the calls it
 * receives.
 */
export class FakeTelemetry implements TelemetrySource {
  readonly requests: ApiRequest[] = [];
  readonly callers = new Map<string, string>();
  connectionCount: Readonly<Record<string, ConnectionCount>> = {};

  metrics() {
    return Promise.resolve({ text: "epochd_ready 1\n", type: "text/plain; version=0.0.4; charset=utf-8" });
  }

  readonly services = ["edge"];
  envoyScrape: EnvoyScrape = { kind: "scraped", gzipChunks: [new Uint8Array(gzipSync("envoy_x 1\n"))] };
  readonly scrapeRequests: ScrapeRequest[] = [];

  envoyMetrics(_service: string, request: ScrapeRequest): Promise<EnvoyScrape> {
    this.scrapeRequests.push(request);
    return Promise.resolve(this.envoyScrape);
  }

  countRequest(request: ApiRequest): void {
    this.requests.push(request);
  }

  listOpenHandoffs(): readonly HandoffRecord[] {
    return [];
  }

  /** The `--reason` text of each request, by request id. */
  readonly reasons = new Map<string, string>();

  recordRequester(request: string, caller: string, reason?: string): void {
    this.callers.set(request, caller);
    if (reason !== undefined) this.reasons.set(request, reason);
  }

  connections(): Promise<Readonly<Record<string, ConnectionCount>>> {
    return Promise.resolve(this.connectionCount);
  }
}
