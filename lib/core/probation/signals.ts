/**
 * How the error check treats each kind of failure.
 *
 * @module
 */

import type { Signal } from "../model/traffic.ts";

/** The properties of a signal. */
export interface SignalRules {
  /** Completes "3 of 200 ...". */
  readonly description: string;
  /** Set if any client can cause such failures at will. They then count only if they replace most successes. */
  readonly canBeClientsFault?: true;
  /** Set if a connection is counted, and not its requests. Clients that keep their connections cause no success. */
  readonly isOfConnections?: true;
  /** Set if the failure can come after the response was counted. */
  readonly isLate?: true;
}

/** The properties of each signal. */
export const SIGNAL_RULES: Readonly<Record<Signal, SignalRules>> = {
  responses: { description: "responses were 5xx" },
  client_errors: { description: "responses were 4xx", canBeClientsFault: true },
  redirects: { description: "responses were 3xx", canBeClientsFault: true },
  missing_clusters: { description: "requests were routed to an unknown cluster" },
  denials: { description: "requests were denied or had no route", canBeClientsFault: true },
  upstream_responses: { description: "requests of clients failed upstream" },
  grpc_statuses: { description: "gRPC calls ended with an error status" },
  grpc_rejections: { description: "gRPC calls were rejected or timed out", canBeClientsFault: true },
  // Envoy also resets a request that it has responded to before the end of its body.
  resets: { description: "responses were cut off by Envoy", canBeClientsFault: true, isLate: true },
  unanswered: { description: "requests were given up before a response", canBeClientsFault: true },
  cancellations: { description: "requests were cancelled by the client", canBeClientsFault: true, isLate: true },
  tcp_connections: { description: "TCP connections were routed to an unknown cluster" },
  tcp_upstreams: { description: "TCP connections reached no upstream" },
  connections: {
    description: "connections failed at TLS, the PROXY protocol, the filter chain match or RBAC",
    canBeClientsFault: true,
    isOfConnections: true,
  },
  unused_connections: {
    description: "attempts were connections that closed without a valid request",
    canBeClientsFault: true,
  },
};
