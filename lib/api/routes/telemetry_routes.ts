/**
 * Handlers for epochd's metrics, Envoy's metrics and the status page.
 *
 * @module
 */

import type { ApiContext, RouteHandler } from "./context.ts";
import type { TelemetrySource } from "../../observe/telemetry_source.ts";
import { problemResponse } from "../../http/problem_json.ts";
import { scrapeParameters } from "../operations/operation_parts.ts";
import { addEtagOrRespondNotModified, badRequest, parseAndValidateQuery } from "../operations/parameters.ts";
import { unknownServiceResponse } from "./service_routes.ts";

/** Responds to a scrape of epochd's own metrics, for the API and for the metrics listener. */
export async function metricsResponse(telemetry: TelemetrySource): Promise<Response> {
  const { text, type } = await telemetry.metrics();
  return new Response(text, { headers: { "content-type": type, "cache-control": "no-store" } });
}

/** Each response keeps its scrape in memory, so a client that reads slowly is cut off after this time. */
const SEND_TIMEOUT_MS = 60_000;

/** Responds to a scrape of Envoy's metrics, for the API and for the metrics listener. */
export async function envoyMetricsResponse(
  telemetry: TelemetrySource,
  service: string,
  request: Request,
  clientDisconnected: AbortSignal,
): Promise<Response> {
  const { services } = telemetry;
  if (!services.includes(service)) return unknownServiceResponse(service, services);
  const query = parseAndValidateQuery({ query: scrapeParameters }, request);
  if (query instanceof Response) return query;
  const filter = query.filter!;
  if (!isCheapFilter(filter)) {
    return badRequest(
      `filter=${filter}: expected at most ${MAX_FILTER_OPERATORS} operators and wildcards, and none of {n}, \\p and \\Q`,
    );
  }
  const usedOnly = new URL(request.url).searchParams.has("usedonly");
  const scrape = await telemetry.envoyMetrics(service, { usedOnly, filter, clientDisconnected });
  switch (scrape.kind) {
    case "invalid_filter":
      return badRequest(`filter=${filter}: expected an RE2 expression, Envoy reports: ${scrape.problem}`);
    case "unavailable": {
      const detail = `cannot read Envoy's metrics: ${scrape.problem}`;
      return problemResponse({ status: 503, name: "envoy_unresponsive", detail, service });
    }
    case "scraped": {
      const gzip = ReadableStream.from(
        yieldChunksUntilDeadline(scrape.gzipChunks, performance.now() + SEND_TIMEOUT_MS),
      );
      const isCompressed = acceptsGzip(request);
      const headers = {
        "content-type": "text/plain; version=0.0.4; charset=utf-8",
        "cache-control": "no-store",
        "transfer-encoding": "chunked",
        vary: "accept-encoding",
        ...(isCompressed && { "content-encoding": "gzip" }),
      };
      return new Response(isCompressed ? gzip : gzip.pipeThrough(new DecompressionStream("gzip")), { headers });
    }
  }
}

const MAX_FILTER_OPERATORS = 40;

/**
 * Envoy matches a filter against every name on its main thread, and cannot be interrupted. The time grows with the
 * expression's operators: `(.?){999}` three times takes 7 s with 20 clusters, and 200 `()` can take a minute with 5,000
 * (1.40.0). Literal text costs almost nothing.
 */
function isCheapFilter(filter: string): boolean {
  const withoutEscapedPunctuation = filter.replaceAll(/\\[^A-Za-z0-9]/g, "_");
  const operators = withoutEscapedPunctuation.match(/[.[(?*+|^$\\]/g) ?? [];
  return operators.length <= MAX_FILTER_OPERATORS && !/\{|\\[pPQ]/.test(withoutEscapedPunctuation);
}

function* yieldChunksUntilDeadline<T>(chunks: readonly T[], deadlineMs: number): Generator<T> {
  for (const chunk of chunks) {
    if (performance.now() > deadlineMs) throw new Error("the client reads too slowly");
    yield chunk;
  }
}

function acceptsGzip(request: Request): boolean {
  const codings = (request.headers.get("accept-encoding") ?? "").toLowerCase().replaceAll(" ", "").split(",");
  return codings.some((coding) => /^gzip(;|$)/.test(coding) && !/;q=0(\.0*)?$/.test(coding));
}

/** Returns the handlers for metrics and the status page, keyed by operation id. */
export function telemetryHandlers({ telemetry }: ApiContext): Readonly<Record<string, RouteHandler>> {
  return {
    metrics: () => metricsResponse(telemetry),
    envoyMetrics: ({ name, request, clientDisconnected }) =>
      envoyMetricsResponse(telemetry, name, request, clientDisconnected),
    page: async ({ request }) => {
      const { statusPage } = await import("../page/page.ts");
      const { html, headers, etag } = await statusPage();
      return addEtagOrRespondNotModified(request, etag, new Response(html, { headers }));
    },
  };
}
