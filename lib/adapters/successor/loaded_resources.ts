/**
 * Reads what an Envoy has loaded, from admin endpoints that no `stats_matcher` affects.
 *
 * @module
 */

import { asObjectList, type JsonObject } from "../../base/proto_json.ts";
import type { LoadedResources } from "../../core/handoff/comparison.ts";
import { parseListeners } from "../envoy/listener_addresses.ts";
import { getMessage } from "../xds/config_dump.ts";
import type { AdminReader } from "./admin_reader.ts";

/** The /config_dump query for route configurations. A mask cannot select fields within the virtual hosts. */
export const ROUTES_QUERY = "resource=dynamic_route_configs&mask=route_config.name,route_config.vhds," +
  "route_config.virtual_hosts,route_config.typed_per_filter_config";
/** The /config_dump query for ECDS. Each filter type has a section, and `resource` would return only the first. */
export const FILTERS_QUERY = "mask=ecds_filters";

/** Reads the lists that the successor check compares. A list whose request fails is absent. */
export async function readLoadedResources(reader: AdminReader): Promise<LoadedResources> {
  const listeners = await reader.fetchParsed("/listeners", parseListeners);
  const [clusters, routes, secrets, filters] = await Promise.all([
    reader.fetchParsed("/clusters", parseClusters),
    reader.fetchDump(ROUTES_QUERY),
    reader.fetchDump("resource=dynamic_active_secrets&mask=name"),
    reader.fetchDump(FILTERS_QUERY),
  ]);
  const toNames = (list: readonly (JsonObject | undefined)[]) => new Set(list.map((one) => String(one?.name)));
  const canRoute = (config?: JsonObject) => config?.vhds !== undefined || config?.virtual_hosts !== undefined;
  return {
    listeners,
    clusters,
    routes: routes && toNames(routes.map((entry) => getMessage(entry, "route_config")).filter(canRoute)),
    secrets: secrets && toNames(secrets),
    filters: filters &&
      toNames(
        filters.flatMap((entry) => asObjectList(entry.ecds_filters)).map((one) => getMessage(one, "ecds_filter")),
      ),
  };
}

/**
 * The first line of a cluster in /clusters, or the health of one of its hosts. The name is in a lookbehind, so that the
 * other lines, of which there are megabytes, need no backtracking.
 */
const CLUSTER_LINE = /::(?:observability_name::(?<=^(.*)::observability_name::)|health_flags::(.*))/gm;
/**
 * The flags of a host that Envoy does not use, or that the control plane has removed. Outlier detection is left out,
 * because it depends on the requests that each Envoy happened to get.
 */
const UNUSABLE = /failed_active_hc|failed_eds_health|eds_status_draining|pending_|excluded_via/;

/** Parses the text format of /clusters, which Envoy produces several times faster than JSON. */
function parseClusters(body: string): LoadedResources["clusters"] {
  const clusters = new Map<string, "healthy" | "pending" | "none">();
  let cluster = "";
  for (const [, name, flags = ""] of body.matchAll(CLUSTER_LINE)) {
    if (name !== undefined) clusters.set(cluster = name, "none");
    else if (!UNUSABLE.test(flags)) clusters.set(cluster, "healthy");
    else if (flags.includes("pending_active_hc") && clusters.get(cluster) === "none") clusters.set(cluster, "pending");
  }
  return clusters;
}
