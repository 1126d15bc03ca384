/**
 * The listener on `metrics.listen`. Serves only metrics, over plain HTTP and without authentication.
 *
 * @module
 */

import { isLoopback, type ListenAddress } from "../../settings/address.ts";
import type { Connection, Handler } from "../../http/connection.ts";
import { ConnectionLimiter, type ListenerLimits } from "../../http/connection_limit.ts";
import { computePerPortDescriptorLimits } from "../../http/descriptors.ts";
import { problemResponse } from "../../http/problem_json.ts";
import type { SupervisorFact } from "../../observe/log/supervisor_fact.ts";
import type { TelemetrySource } from "../../observe/telemetry_source.ts";
import { envoyMetricsResponse, metricsResponse } from "../routes/telemetry_routes.ts";
import { checkHostHeader } from "../auth/browser_guard.ts";
import { listenOnTcp } from "./tcp_listener.ts";

const path = "/metrics";
/** Matches the URL path of a service's Envoy metrics, which is the same as in the API. */
const envoyPath = /^\/v1\/services\/([^/]+)\/envoy\/metrics$/;
const methods = ["GET", "HEAD"];

type ScrapeEnvoy = (service: string, request: Request, clientDisconnected: AbortSignal) => Promise<Response>;

/** Serves epochd's and Envoy's metrics on `address`. Keeps retrying if the port is in use. */
export function listenForMetrics(
  address: ListenAddress,
  telemetry: TelemetrySource,
  limits: ListenerLimits,
  log: (fact: SupervisorFact) => void,
): { close(): Promise<void> } {
  // This listener has its own connection limits and accepts no request bodies, since scrapers send none.
  const { isStreamed: _, ...bounds } = limits;
  const gate = new ConnectionLimiter({ ...bounds, bodyBytes: 0 });
  const scraping = new Set<Connection>();
  const serve = (connection: Connection, from: string) => {
    // A scrape of Envoy can take seconds. A quarter of the connections stays free for epochd's own metrics.
    const scrapeEnvoy: ScrapeEnvoy = async (service, request, clientDisconnected) => {
      if (scraping.size >= limits.connections * 3 / 4) {
        const detail = `${scraping.size} scrapes of Envoy are in progress, try again`;
        return problemResponse({ status: 503, name: "too_many_requests", detail });
      }
      scraping.add(connection);
      return await envoyMetricsResponse(telemetry, service, request, clientDisconnected);
    };
    // Count the scrape against the limit until the connection closes, not just until the request is aborted, because a
    // half-closed client still holds its connection.
    const close = () => {
      scraping.delete(connection);
      connection.close();
    };
    const handler: Handler = (request, clientDisconnected) =>
      handleMetricsRequest(request, telemetry, scrapeEnvoy, address, clientDisconnected);
    gate.serve(
      { read: (buffer) => connection.read(buffer), write: (bytes) => connection.write(bytes), close },
      handler,
      from,
    );
  };
  const listening = listenOnTcp(address, log, {
    events: { listening: "metrics_listening", retrying: "metrics_listen_retrying" },
    limits: computePerPortDescriptorLimits(limits.connections),
    isFull: () => gate.isFull || gate.isClosing,
    onConnection: serve,
  });
  return {
    close() {
      listening.close();
      return gate.close();
    },
  };
}

async function handleMetricsRequest(
  request: Request,
  telemetry: TelemetrySource,
  scrapeEnvoy: ScrapeEnvoy,
  address: ListenAddress,
  clientDisconnected: AbortSignal,
): Promise<Response> {
  // Check Host only on loopback, where a local browser is open to DNS rebinding. Remote scrapers may use any host name.
  const hostProblem = isLoopback(address) ? checkHostHeader(request, address.host) : undefined;
  if (hostProblem !== undefined) return problemResponse(hostProblem);
  const { pathname } = new URL(request.url);
  const [, service] = envoyPath.exec(pathname) ?? [];
  if (pathname !== path && service === undefined) {
    const detail = `the metrics listener serves only ${path} and /v1/services/NAME/envoy/metrics`;
    return problemResponse({ status: 404, name: "not_found", detail });
  }
  if (!methods.includes(request.method)) {
    const detail = `${pathname} allows only ${methods.join(", ")}`;
    const response = problemResponse({ status: 405, name: "method_not_allowed", detail });
    response.headers.set("allow", methods.join(", "));
    return response;
  }
  const response = service === undefined
    ? await metricsResponse(telemetry)
    : await scrapeEnvoy(service, request, clientDisconnected);
  return request.method === "HEAD" ? new Response(null, response) : response;
}
