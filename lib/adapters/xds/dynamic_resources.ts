/**
 * Reads from /config_dump which listeners and clusters Envoy has loaded by xDS, and which listeners it has rejected.
 *
 * @module
 */

import type { JsonObject } from "../../base/proto_json.ts";
import type { ResourceVersions } from "../../core/model/xds.ts";
import { createSecretMasker } from "../reasons/mask.ts";
import { findLatestMs, getLastUpdatedMs, getMessage } from "./config_dump.ts";

const LISTENERS = "/config_dump?resource=dynamic_listeners&mask=name";

/** The admin URL whose response `parseDynamicListeners` reads. */
export const LISTENER_STATES_URL =
  `${LISTENERS},active_state.last_updated,warming_state.last_updated,error_state.details`;
/**
 * The admin URL that returns listener errors together with the rejected configuration. It fails for a rejected listener
 * with an unknown type, which Envoy cannot print (1.38 to 1.40).
 */
export const LISTENER_ERRORS_URL = `${LISTENERS},error_state`;
/** The admin URLs whose responses `parseClusterVersions` reads. */
export const CLUSTER_STATES_URLS: readonly string[] = ["active", "warming"].map((state) =>
  `/config_dump?resource=dynamic_${state}_clusters&mask=cluster.name,last_updated`
);

/** The listeners that Envoy has received by LDS. */
export interface DynamicListeners {
  readonly versions: ResourceVersions;
  /** When a listener was last loaded, in Unix milliseconds. Absent if there is none. */
  readonly lastUpdatedMs?: number;
  /**
   * The loaded listeners that were rejected in the latest update. Absent if none at all was rejected. Envoy forgets
   * them at the next update, even a delta update.
   */
  readonly rejectedNames?: readonly string[];
}

/** Parses the entries of the response to `LISTENER_STATES_URL`. */
export function parseDynamicListeners(dump: readonly JsonObject[]): DynamicListeners {
  const loaded = dump.flatMap((entry) => {
    const atMs = getLastUpdatedMs(getMessage(entry, "warming_state") ?? getMessage(entry, "active_state"));
    return atMs === undefined ? [] : [{ name: String(entry.name), atMs }];
  });
  const versions = Object.fromEntries(loaded.map(({ name, atMs }) => [name, String(atMs)]));
  const rejected = dump.filter((entry) => entry.error_state !== undefined).map(({ name }) => String(name));
  return {
    versions,
    lastUpdatedMs: findLatestMs(loaded.map(({ atMs }) => atMs)),
    rejectedNames: rejected.length === 0 ? undefined : rejected.filter((name) => Object.hasOwn(versions, name)),
  };
}

/** Parses the entries of the responses to `CLUSTER_STATES_URLS`, in that order. */
export function parseClusterVersions(dump: readonly JsonObject[]): ResourceVersions {
  return Object.fromEntries(dump.map((entry) => [getMessage(entry, "cluster")?.name, String(entry.last_updated)]));
}

/** Matches an error that contains only type names, so it is safe to show without masking. */
const UNKNOWN_TYPE = /^Didn't find a registered implementation for '[^']*' with type URL: '[^']*'/;

/**
 * Returns `name: error` for the first rejected listener, with the listener's values masked. Without the rejected
 * configuration the secrets are unknown, so it may return only the name. Returns undefined if no listener has an error.
 *
 * @param dump The entries of the response to `LISTENER_ERRORS_URL` or `LISTENER_STATES_URL`.
 */
export function findListenerError(dump: readonly JsonObject[]): string | undefined {
  const listener = dump.find((entry) => entry.error_state !== undefined && typeof entry.name === "string");
  if (listener === undefined) return undefined;
  const { details = "", failed_configuration: rejected } = getMessage(listener, "error_state") ?? {};
  const message = rejected === undefined
    ? UNKNOWN_TYPE.exec(String(details))?.[0]
    : createSecretMasker([JSON.stringify(rejected)])(String(details)).replaceAll(/\s+/g, " ").trim().slice(0, 300);
  return message ? `${listener.name}: ${message}` : String(listener.name);
}
