/**
 * Parses the responses of Envoy's /config_dump. Unlike statistics, it cannot be switched off by a `stats_matcher`, and
 * it shows the bootstrap as Envoy understood it.
 *
 * @module
 */

import { asJsonObject, asObjectList, type JsonObject } from "../../base/proto_json.ts";

/** Returns the entries of a /config_dump response, or undefined if the request failed or the body is not one. */
export function parseConfigDump(body: string | undefined): readonly JsonObject[] | undefined {
  try {
    const dump = asJsonObject(JSON.parse(body ?? ""));
    return dump && asObjectList(dump.configs);
  } catch {
    return undefined;
  }
}

/** Follows a path of field names through nested messages. */
export function getMessage(tree: JsonObject | undefined, ...path: readonly string[]): JsonObject | undefined {
  return path.reduce((message, field) => asJsonObject(message?.[field]), tree);
}

/** Returns the `last_updated` timestamp of an entry in Unix milliseconds, or undefined if it has none. */
export function getLastUpdatedMs(entry: JsonObject | undefined): number | undefined {
  return Date.parse(String(entry?.last_updated)) || undefined;
}

/** Returns the latest of some Unix times, or undefined if there is none. */
export function findLatestMs(times: readonly (number | undefined)[]): number | undefined {
  return times.reduce<number>((latest, time) => Math.max(latest, time ?? 0), 0) || undefined;
}
