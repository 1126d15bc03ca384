/**
 * One service's settings under the names that code uses, derived from the schema: `drain_time` becomes `drainTimeMs`.
 *
 * @module
 */

import type { Settings } from "../core/model/settings.ts";
import type { Milliseconds } from "./scalars.ts";
import { defaultStateDir, onlyService, serviceFieldDescriptions, type ServiceFields } from "./service_schema.ts";

type Camel<S extends string> = S extends `${infer Head}_${infer Tail}` ? `${Head}${Capitalize<Camel<Tail>>}` : S;
type Name<K extends string, V> = [Extract<V, Milliseconds>] extends [never] ? Camel<K> : `${Camel<K>}Ms`;
type Plain<V> = V extends Milliseconds ? number : V extends (infer E)[] ? readonly E[] : V;

/** A service's validated settings, in camel case and with durations in milliseconds. Unset settings are omitted. */
export type ServiceConfig =
  & {
    readonly [K in keyof ServiceFields as Name<K, ServiceFields[K]>]: Plain<ServiceFields[K]>;
  }
  & { readonly stateDir: string };

const names: ReadonlyMap<string, string> = new Map(
  serviceFieldDescriptions.map(({ key, unit }) => [
    key,
    key.replaceAll(/_([a-z])/g, (_, letter: string) => letter.toUpperCase()) + (unit === "ms" ? "Ms" : ""),
  ]),
);

/** Converts the parsed settings of the service `name` into a `ServiceConfig`, filling in the implied values. */
export function toServiceConfig(name: string, given: ServiceFields): ServiceConfig {
  // Taking over from a killed supervisor or from the other slot uses the same mechanism as a cross-pod handoff.
  const cross_pod = given.cross_pod || given.on_supervisor_death === "serve" || given.slot !== undefined;
  const fields: ServiceFields = { ...given, cross_pod, state_dir: stateDirOf(name, given) };
  const entries = Object.entries(fields).filter(([, value]) => value !== undefined);
  return Object.fromEntries(entries.map(([key, value]) => [names.get(key)!, value])) as unknown as ServiceConfig;
}

/**
 * Returns a service's state directory. The default differs per service, because services that shared a directory would
 * prune each other's bootstrap snapshots.
 */
export function stateDirOf(name: string, fields: ServiceFields): string {
  return fields.state_dir ?? (name === onlyService ? defaultStateDir : `${defaultStateDir}-${name}`);
}

/**
 * Maximum length of a directory for hot restart sockets. A socket path may have 107 bytes, and Envoy appends up to 38
 * (`/envoy_udp_parent_` and 20 digits).
 */
export const LONGEST_SOCKET_DIR_BYTES = 69;

/** Returns the kind of hot restart sockets for a new epoch 0. Every later epoch uses its predecessor's kind. */
export function hotRestartSockets({ hotRestartSockets, stateDir }: ServiceConfig): "files" | "abstract" {
  return hotRestartSockets ?? (mayHoldSockets(stateDir) ? "files" : "abstract");
}

/** Whether the directory's path is short enough for Envoy's hot restart socket files. */
export function mayHoldSockets(directory: string): boolean {
  return new TextEncoder().encode(directory).length <= LONGEST_SOCKET_DIR_BYTES;
}

const DEBOUNCE_MAX_MS = 5_000;
const MARKER_REFRESH_MS = 2_000;
const RETRY_BACKOFF_MS = 1_000;

/** Whether epochd runs in a Kubernetes pod, judged by a variable that kubelet sets in every container. */
export function isInPod(): boolean {
  return Deno.env.get("KUBERNETES_SERVICE_HOST") !== undefined;
}

function verdictTerms(config: ServiceConfig): Pick<Settings, "verdict"> {
  if (config.verdictWindowMs === 0) return {};
  return {
    verdict: {
      windowMs: config.verdictWindowMs,
      minRequests: config.verdictMinRequests,
      maxErrorRatio: config.verdictMaxErrorRatio.percent / 100,
      slowRequestMs: config.verdictSlowRequestMs,
      interruptDrain: config.verdictInterruptDrain,
    },
  };
}

/** Converts a service's configuration into the core's settings. A setting that is not named here is passed through. */
export function toSettings(config: ServiceConfig, inPod = isInPod()): Settings {
  return {
    debounceMs: config.debounceMs,
    debounceMaxMs: DEBOUNCE_MAX_MS,
    drainTimeMs: config.drainTimeMs,
    parentShutdownTimeMs: config.parentShutdownTimeMs,
    drain: config.drain,
    liveTimeoutMs: config.liveTimeoutMs,
    watchdogMs: config.watchdogMs,
    markerRefreshMs: MARKER_REFRESH_MS,
    minGapMs: config.minGapMs,
    onCrash: config.onCrash,
    crashBudget: config.crashBudget.restarts,
    crashWindowMs: config.crashBudget.windowMs,
    onLostAdmin: config.onLostAdmin,
    onHang: config.onHang,
    gateWaitMs: config.gateWaitMs,
    gateWhenUnreachable: config.gateWhenUnreachable,
    readyWhen: config.readyWhen,
    preDrainDelayMs: config.preDrainDelayMs,
    onStop: config.onStop,
    controlPlaneWaitMs: config.controlPlaneWaitMs,
    rollbackWithinMs: config.rollback.kind === "off" ? 0 : config.rollback.withinMs,
    binaryTrialMs: config.binaryDir === undefined ? 0 : config.binaryTrialMs,
    ...verdictTerms(config),
    retryLimit: config.retryLimit,
    retryBackoffMs: RETRY_BACKOFF_MS,
    jitterMs: config.jitterMs,
    crossPod: config.crossPod,
    whenSuperseded: config.whenSuperseded ?? (inPod ? "wait" : "exit"),
    gracePeriodMs: config.gracePeriodMs,
    onSupervisorDeath: config.onSupervisorDeath,
    ...(config.slot === undefined ? {} : { slot: { name: config.slot, failover: config.slotFailover === "on" } }),
  };
}
