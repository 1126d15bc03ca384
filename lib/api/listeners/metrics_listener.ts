// Owns: the listener of the metrics alone, over plain HTTP on the address that `metrics.listen` names. Must not: serve anything else,
// or change anything. It asks for no login: any client that reaches the address may read.

import { isLoopback, type ListenAddress } from "../../config/fields/listen_address.ts";
import { Gate, type GateLimits } from "../../http/connection_limit.ts";
import { portBounds } from "../../http/descriptors.ts";
import { problemResponse } from "../../http/problem_json.ts";
import type { SupervisorFact } from "../../observe/log/supervisor_fact.ts";
import type { Observed } from "../../observe/observed.ts";
import { envoyMetricsResponse, metricsResponse } from "../routes/observed_routes.ts";
import { calledByOtherName } from "../auth/browser_guard.ts";
import { listenOnTcp } from "./tcp_listener.ts";

const path = "/metrics";
/** As the API has it. */
const envoyPath = /^\/v1\/services\/([^/]+)\/envoy\/metrics$/;
const methods = ["GET", "HEAD"];

export function listenForMetrics(
  address: ListenAddress,
  observed: Observed,
  limits: GateLimits,
  tell: (fact: SupervisorFact) => void,
): { close(): Promise<void> } {
  // A gate of its own, and no body: a scraper sends none.
  const { isStreamed: _, ...bounds } = limits;
  const gate = new Gate({ ...bounds, bodyBytes: 0 });
  const listening = listenOnTcp(address, tell, {
    events: { listening: "metrics_listening", waits: "metrics_waits" },
    bounds: portBounds(limits.connections),
    isFull: () => gate.isFull || gate.isClosing,
    take: (connection, from) =>
      gate.serve(connection, (request, gone) => answer(request, observed, address, gone), from),
  });
  return {
    close() {
      listening.close();
      return gate.close();
    },
  };
}

async function answer(
  request: Request,
  observed: Observed,
  address: ListenAddress,
  gone: AbortSignal,
): Promise<Response> {
  // A browser on this machine reaches loopback for any page (DNS rebinding). Elsewhere a scraper may use a name of its own.
  const foreign = isLoopback(address) ? calledByOtherName(request, address.host) : undefined;
  if (foreign !== undefined) return problemResponse(foreign);
  const { pathname } = new URL(request.url);
  const [, service] = envoyPath.exec(pathname) ?? [];
  if (pathname !== path && service === undefined) {
    const detail = `only ${path} and /v1/services/NAME/envoy/metrics are here, the API is elsewhere`;
    return problemResponse({ status: 404, name: "not_found", detail });
  }
  if (!methods.includes(request.method)) {
    const detail = `${pathname} takes ${methods.join(", ")}`;
    const response = problemResponse({ status: 405, name: "method_not_allowed", detail });
    response.headers.set("allow", methods.join(", "));
    return response;
  }
  const response = service === undefined
    ? await metricsResponse(observed)
    : await envoyMetricsResponse(observed, service, gone);
  return request.method === "HEAD" ? new Response(null, response) : response;
}
