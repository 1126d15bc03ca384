/**
 * One service's settings under the names that code uses, derived from the schema: `drain_time` becomes `drainTimeMs`.
 *
 * @module
 */

import type { Milliseconds } from "./scalars.ts";
import { defaultServiceName, defaultStateDir, serviceFieldDescriptions, type ServiceFields } from "./service_schema.ts";

type Camel<S extends string> = S extends `${infer Head}_${infer Tail}` ? `${Head}${Capitalize<Camel<Tail>>}` : S;
type PropertyName<K extends string, V> = [Extract<V, Milliseconds>] extends [never] ? Camel<K> : `${Camel<K>}Ms`;
type PropertyValue<V> = V extends Milliseconds ? number : V extends (infer E)[] ? readonly E[] : V;

/** A service's validated settings, in camel case and with durations in milliseconds. Unset settings are omitted. */
export type ServiceConfig =
  & {
    readonly [K in keyof ServiceFields as PropertyName<K, ServiceFields[K]>]: PropertyValue<ServiceFields[K]>;
  }
  & { readonly stateDir: string };

const propertyNames: ReadonlyMap<string, string> = new Map(
  serviceFieldDescriptions.map(({ key, unit }) => [
    key,
    key.replaceAll(/_([a-z])/g, (_, letter: string) => letter.toUpperCase()) + (unit === "ms" ? "Ms" : ""),
  ]),
);

/** Converts the parsed settings of the service `name` into a `ServiceConfig`, filling in the implied values. */
export function toServiceConfig(name: string, given: ServiceFields): ServiceConfig {
  // Taking over from a killed supervisor or from the pod's other Envoy container uses the same mechanism as a cross-pod
  // handoff.
  const cross_pod = given.cross_pod || given.on_supervisor_death === "serve" || given.slot !== undefined;
  const fields: ServiceFields = { ...given, cross_pod, state_dir: resolveStateDir(name, given) };
  const entries = Object.entries(fields).filter(([, value]) => value !== undefined);
  return Object.fromEntries(
    entries.map(([key, value]) => [propertyNames.get(key)!, value]),
  ) as unknown as ServiceConfig;
}

/**
 * Returns a service's state directory. The default differs per service, because services that shared a directory would
 * prune each other's bootstrap snapshots.
 */
export function resolveStateDir(name: string, fields: ServiceFields, defaultDir = defaultStateDir): string {
  return fields.state_dir ?? (name === defaultServiceName ? defaultDir : `${defaultDir}-${name}`);
}

/**
 * Maximum length of a directory for hot restart sockets. A socket path may have 107 bytes, and Envoy appends up to 38
 * (`/envoy_udp_parent_` and 20 digits).
 */
export const MAX_SOCKET_DIR_BYTES = 69;

/** Returns the kind of hot restart sockets for a new epoch 0. Every later epoch uses its predecessor's kind. */
export function chooseHotRestartSockets({ hotRestartSockets, stateDir }: ServiceConfig): "files" | "abstract" {
  return hotRestartSockets ?? (canHoldSocketFiles(stateDir) ? "files" : "abstract");
}

/** Whether the directory's path is short enough for Envoy's hot restart socket files. */
export function canHoldSocketFiles(directory: string): boolean {
  return new TextEncoder().encode(directory).length <= MAX_SOCKET_DIR_BYTES;
}
