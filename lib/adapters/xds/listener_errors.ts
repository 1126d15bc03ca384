/**
 * Extracts from /config_dump why Envoy rejected a listener from LDS, with the listener's values masked.
 *
 * @module
 */

import { asJsonObject, asObjectList, getProtoField, type JsonObject } from "../../base/proto_json.ts";
import { createSecretMasker } from "../reasons/mask.ts";

const TARGET = "/config_dump?resource=dynamic_listeners&mask=name,error_state";

/** The admin URL that returns listener errors together with the rejected configuration. */
export const LISTENER_ERRORS_URL = TARGET;
/**
 * The admin URL that returns only the error messages. It is the fallback for a rejected listener with an unknown type,
 * which Envoy cannot print (1.38 to 1.40).
 */
export const LISTENER_ERROR_DETAILS_URL = `${TARGET}.details`;

/** Matches an error that contains only type names, so it is safe to show without masking. */
const UNKNOWN_TYPE = /^Didn't find a registered implementation for '[^']*' with type URL: '[^']*'/;

/**
 * Returns `name: error` for the first rejected listener in a /config_dump response, or undefined if there is no error
 * that is safe to show.
 */
export function findListenerError(body: string): string | undefined {
  for (const listener of parseConfigDump(body)) {
    const state = asJsonObject(getProtoField(listener, "error_state"));
    const details = getProtoField(state, "details");
    if (typeof details !== "string") continue;
    const rejected = getProtoField(state, "failed_configuration");
    const message = rejected === undefined
      ? UNKNOWN_TYPE.exec(details)?.[0]
      : createSecretMasker([JSON.stringify(rejected)])(details).replaceAll(/\s+/g, " ").trim().slice(0, 300);
    if (message === undefined || message === "") continue;
    return typeof listener.name === "string" ? `${listener.name}: ${message}` : message;
  }
  return undefined;
}

function parseConfigDump(body: string): readonly JsonObject[] {
  try {
    return asObjectList(asJsonObject(JSON.parse(body))?.configs);
  } catch {
    return [];
  }
}
