/**
 * The table of epochd's protections that need Envoy statistics. The log, `epochd doctor` and the section "Hidden
 * statistics" of docs/reference/statistics.md are all derived from it.
 *
 * @module
 */

import { OWN_REQUESTS, TRAFFIC_STATS, type TrafficStat } from "./traffic_stats.ts";
import type { ServiceConfig } from "../../settings/service_config.ts";

/**
 * The owner of a statistic, which determines the start of its name. `global` statistics have a fixed name. The others
 * exist once for each listener, HTTP connection manager, pair of these two, TCP proxy, cluster, xDS subscription or
 * control plane cluster.
 */
export type StatOwner = "global" | TrafficStat["owner"] | "subscription" | "control_plane_cluster";

/** A statistic that a protection needs. */
export interface NeededStat {
  readonly owner: StatOwner;
  /** The end of the name, or the whole name of a `global` statistic. */
  readonly name: string;
  /** The `inclusion_list` pattern that makes it visible, as YAML. */
  readonly pattern: string;
}

/** The settings that enable or disable protections. */
export type ProtectionSettings = Pick<ServiceConfig, "rollbackOn">;

/** A decision of epochd that depends on Envoy statistics. */
export interface Protection {
  /** Completes the sentence "epochd cannot ...". */
  readonly name: string;
  /** The condition under which the protection is used at all. */
  readonly usedWith: "always" | "xds" | "grpc_xds" | "error_check";
  readonly needs: readonly NeededStat[];
  /** What epochd does without the statistics. */
  readonly fallback: string;
}

function global(name: string, pattern = `exact: ${name}`): NeededStat {
  return { owner: "global", name, pattern };
}

function ofEach(owner: StatOwner, ...names: readonly string[]): readonly NeededStat[] {
  return names.map((name) => ({ owner, name, pattern: `suffix: .${name}` }));
}

/** The name of the protection that rolls back a change for its errors. */
export const CHECK_ERRORS = "check errors during a probation";

/** The name of the protection that refuses a handoff after a rejected update. */
export const DETECT_REJECTED_UPDATES = "detect a rejected xDS update";

/** Every protection that a stats matcher can disable. */
export const PROTECTIONS: readonly Protection[] = [
  {
    name: "see QUIC and short-lived connections when it stops Envoy",
    usedWith: "always",
    needs: ofEach("listener", "downstream_cx_active", "downstream_cx_total"),
    fallback: "Counts the process's sockets in /proc. If a listener without statistics is UDP (QUIC), transparent or " +
      "in another network namespace, or if /proc is unreadable, the count is unknown and the drain takes its full time.",
  },
  {
    name: "recognise a draining epoch's idle HTTP connections",
    usedWith: "always",
    needs: ofEach("http", "downstream_cx_active", "downstream_rq_active", "downstream_cx_tx_bytes_buffered"),
    fallback: "Idle keep-alive connections hold a draining epoch until `parent_shutdown_time`. Its connection count " +
      "is still known, and it still exits when it has none. If only the buffered bytes are hidden, a client that is " +
      "still reading a complete response counts as idle.",
  },
  {
    name: CHECK_ERRORS,
    usedWith: "error_check",
    needs: [...TRAFFIC_STATS.flatMap(({ owner, name }) => ofEach(owner, name)), global(OWN_REQUESTS)],
    fallback: "The probation ends `unknown`, never `passed`, so a fleet's rollout stops. The kinds of error whose " +
      "statistics are all visible can still make it fail.",
  },
  {
    name: DETECT_REJECTED_UPDATES,
    usedWith: "xds",
    needs: ofEach(
      "subscription",
      "update_rejected",
      "update_success",
      "update_time",
      "update_attempt",
      "update_failure",
      "init_fetch_timeout",
    ),
    fallback:
      "Reads rejected listeners from /config_dump, and also which resources a starting successor still waits for. " +
      "Other rejected updates cannot be seen and do not stop a handoff.",
  },
  {
    name: "detect a lost control plane",
    usedWith: "grpc_xds",
    needs: [
      global("control_plane.connected_state", "prefix: control_plane."),
      ...ofEach("control_plane_cluster", "upstream_rq_active", "upstream_rq_pending_active"),
    ],
    fallback:
      "Reads the active requests of the control plane's cluster from /clusters. With Google's gRPC client the " +
      "state is unknown, so a handoff starts, and a successor that gets no response is killed before it serves.",
  },
];
