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
  & { readonly stateDir: string }
  & ParentShutdownTimes;

/** How long a predecessor may drain: without UDP listeners, and with them. */
export interface ParentShutdownTimes {
  readonly parentShutdownTimeMs: number;
  readonly udpParentShutdownTimeMs: number;
}

/** Time that a shutdown needs after the drain on a busy node, for Envoy to exit and the next pod to become Ready. */
export const STOP_MARGIN_MS = 5_000;
/** Envoy's own default. */
const DEFAULT_PARENT_SHUTDOWN_MS = 900_000;
/** Shorter, because the predecessor runs for all of this time and forwards the packets of every new UDP flow. */
const DEFAULT_UDP_PARENT_SHUTDOWN_MS = 45_000;

/** Returns `parent_shutdown_time`, or else its defaults: longer than `drain_time`, and within `grace_period`. */
export function resolveParentShutdownTimes(
  { parent_shutdown_time: given, drain_time, grace_period }: {
    readonly parent_shutdown_time?: number;
    readonly drain_time: number;
    readonly grace_period: number;
  },
): ParentShutdownTimes {
  const limitMs = grace_period === 0 ? Infinity : Math.ceil((grace_period - STOP_MARGIN_MS) / 1000) * 1000 - 1000;
  const fit = (defaultMs: number) => given ?? Math.max(drain_time + 1000, Math.min(defaultMs, limitMs));
  return {
    parentShutdownTimeMs: fit(DEFAULT_PARENT_SHUTDOWN_MS),
    udpParentShutdownTimeMs: fit(DEFAULT_UDP_PARENT_SHUTDOWN_MS),
  };
}

const propertyNames: ReadonlyMap<string, string> = new Map(
  serviceFieldDescriptions.map(({ key, unit }) => [
    key,
    key.replaceAll(/_([a-z])/g, (_, letter: string) => letter.toUpperCase()) + (unit === "ms" ? "Ms" : ""),
  ]),
);

/** Converts the parsed settings of the service `name` into a `ServiceConfig`, filling in the implied values. */
export function toServiceConfig(name: string, given: ServiceFields): ServiceConfig {
  // Taking over from the pod's other Envoy container uses the same mechanism as a cross-pod handoff.
  const cross_pod = given.cross_pod || given.slot !== undefined;
  const fields: ServiceFields = { ...given, cross_pod, state_dir: resolveStateDir(name, given) };
  const entries = Object.entries(fields).filter(([, value]) => value !== undefined);
  const config = Object.fromEntries(entries.map(([key, value]) => [propertyNames.get(key)!, value]));
  return { ...config, ...resolveParentShutdownTimes(given) } as unknown as ServiceConfig;
}

/**
 * Returns a service's state directory. The default differs per service, because services that shared a directory would
 * prune each other's bootstrap snapshots.
 */
export function resolveStateDir(name: string, fields: ServiceFields, defaultDir = defaultStateDir): string {
  return fields.state_dir ?? (name === defaultServiceName ? defaultDir : `${defaultDir}-${name}`);
}
