import type { Settings } from "../core/model/settings.ts";
import type { ServiceConfig } from "../settings/service_config.ts";

const DEBOUNCE_MAX_MS = 5_000;
/** How often the ready marker is rewritten. The probe accepts a much older one, so a late refresh is harmless. */
const MARKER_REFRESH_MS = 2_000;
const RETRY_BACKOFF_MS = 1_000;

/** Whether epochd runs in a Kubernetes pod, judged by a variable that kubelet sets in every container. */
export function isInPod(): boolean {
  return Deno.env.get("KUBERNETES_SERVICE_HOST") !== undefined;
}

/** Converts a service's configuration into the core's settings. Settings that are not named here pass through. */
export function toCoreSettings(config: ServiceConfig, inPod = isInPod()): Settings {
  const { crashBudget } = config;
  return {
    ...config,
    debounceMaxMs: DEBOUNCE_MAX_MS,
    markerRefreshMs: MARKER_REFRESH_MS,
    retryBackoffMs: RETRY_BACKOFF_MS,
    crashBudget: crashBudget.restarts,
    crashWindowMs: crashBudget.windowMs,
    maxErrorIncrease: config.maxErrorIncrease.percent / 100,
    whenSuperseded: config.whenSuperseded ?? (inPod ? "wait" : "exit"),
  };
}
