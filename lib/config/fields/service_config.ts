// Owns: one service's settings in code's names: `drain_time` becomes `drainTimeMs`. Must not: list them again.

import type { Settings } from "../../core/model/settings.ts";
import type { Milliseconds } from "./scalars.ts";
import { defaultStateDir, onlyService, serviceFieldDescriptions, type ServiceFields } from "./service_schema.ts";

type Camel<S extends string> = S extends `${infer Head}_${infer Tail}` ? `${Head}${Capitalize<Camel<Tail>>}` : S;
type Name<K extends string, V> = [Extract<V, Milliseconds>] extends [never] ? Camel<K> : `${Camel<K>}Ms`;
type Plain<V> = V extends Milliseconds ? number : V extends (infer E)[] ? readonly E[] : V;

/** Fields without a value are absent, not undefined. */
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

export function toServiceConfig(name: string, given: ServiceFields): ServiceConfig {
  // The next supervisor takes over from the Envoy of one that was killed as one pod takes over from another, and so does a slot.
  const cross_pod = given.cross_pod || given.on_supervisor_death === "serve" || given.slot !== undefined;
  const fields: ServiceFields = { ...given, cross_pod, state_dir: stateDirOf(name, given) };
  const entries = Object.entries(fields).filter(([, value]) => value !== undefined);
  return Object.fromEntries(entries.map(([key, value]) => [names.get(key)!, value])) as unknown as ServiceConfig;
}

/** Two services never share one: each prunes what the other would start. */
export function stateDirOf(name: string, fields: ServiceFields): string {
  return fields.state_dir ?? (name === onlyService ? defaultStateDir : `${defaultStateDir}-${name}`);
}

/** A socket's path has at most 107 bytes; Envoy adds up to 38 to that of the directory (`/envoy_udp_parent_` and 20 digits). */
export const LONGEST_SOCKET_DIR_BYTES = 69;

/** Returns the kind of hot restart sockets for a new epoch 0. Every later epoch uses its predecessor's kind. */
export function hotRestartSockets({ hotRestartSockets, stateDir }: ServiceConfig): "files" | "abstract" {
  return hotRestartSockets ?? (mayHoldSockets(stateDir) ? "files" : "abstract");
}

export function mayHoldSockets(directory: string): boolean {
  return new TextEncoder().encode(directory).length <= LONGEST_SOCKET_DIR_BYTES;
}

/** A changing file is taken after this long all the same. */
const DEBOUNCE_MAX_MS = 5_000;
/** A third of what counts as too old, so that two writes may fail. */
const MARKER_REFRESH_MS = 2_000;
const RETRY_BACKOFF_MS = 1_000;

/** kubelet gives this variable to every container. */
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

/** What the core decides by. */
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
