/**
 * Bootstraps with failing or slow routes, for tests of traffic-based rollback.
 *
 * @module
 */
import type { ServiceStatus } from "../../../lib/core/status/status.ts";
import type { Epochd } from "../../support/epochd.ts";
import type { Json } from "../../support/envoy/listeners.ts";

/** Returns a bootstrap edit that routes 25% of requests to an unreachable upstream. The rest get `status`. */
export function makeFailingUpstreamBootstrapEdit(unreachablePort: number, status = 200): (bootstrap: Json) => void {
  return ({ static_resources: { listeners, clusters } }) => {
    const [{ typed_config: { route_config } }] = listeners[0].filter_chains[0].filters;
    const [{ routes }] = route_config.virtual_hosts;
    routes[0].direct_response.status = status;
    const runtime_fraction = { default_value: { numerator: 25, denominator: "HUNDRED" } };
    routes.unshift({ match: { prefix: "/direct", runtime_fraction }, route: { cluster: "ill" } });
    const ill = structuredClone(clusters[0]);
    ill.name = ill.load_assignment.cluster_name = "ill";
    ill.load_assignment.endpoints[0].lb_endpoints[0].endpoint.address.socket_address.port_value = unreachablePort;
    clusters.push(ill);
  };
}

/** Returns a bootstrap edit that delays `numerator` percent of requests by one second. */
export function makeRequestDelayBootstrapEdit(numerator: number): (bootstrap: Json) => void {
  return ({ static_resources: { listeners: [listener] } }) => {
    const delay = { fixed_delay: "1s", percentage: { numerator, denominator: "HUNDRED" } };
    const typed_config = { "@type": "type.googleapis.com/envoy.extensions.filters.http.fault.v3.HTTPFault", delay };
    listener.filter_chains[0].filters[0].typed_config.http_filters.unshift({ name: "delay", typed_config });
  };
}

export async function fetchServiceStatus(epochd: Epochd): Promise<ServiceStatus> {
  const { services } = await epochd.status() as { services: Record<string, ServiceStatus> };
  return services.envoy!;
}
