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
  /**
   * Set if clients alone can cause such failures, as a scanner does. They then need a larger increase, and count only
   * if they replace successes.
   */
  readonly canBeClientsFault?: true;
  /** Set if all operations can end like this in a healthy service, so that only a change from the baseline counts. */
  readonly canBeNormal?: true;
}

/** The properties of each signal. */
export const SIGNAL_RULES: Readonly<Record<Signal, SignalRules>> = {
  responses: { description: "responses were 5xx" },
  client_errors: { description: "responses were 4xx", canBeClientsFault: true },
  missing_clusters: { description: "requests were routed to an unknown cluster" },
  denials: { description: "requests or connections were denied or had no route", canBeClientsFault: true },
  upstream_responses: { description: "requests of clients failed upstream" },
  grpc_statuses: { description: "gRPC calls ended with an error status" },
  resets: { description: "responses were cut off by Envoy" },
  unanswered: { description: "requests were given up before a response", canBeClientsFault: true },
  // Clients end event streams and watches by leaving.
  cancellations: { description: "requests were cancelled by the client", canBeClientsFault: true, canBeNormal: true },
  tcp_connections: { description: "TCP connections were routed to an unknown cluster" },
  tcp_upstreams: { description: "TCP connections reached no upstream" },
  connections: {
    description: "connections failed at TLS, the PROXY protocol or the filter chain match",
    canBeClientsFault: true,
  },
  // TCP health checks send no request.
  unused_connections: {
    description: "attempts were connections that closed without a valid request",
    canBeClientsFault: true,
    canBeNormal: true,
  },
};
