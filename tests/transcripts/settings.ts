// Owns: the settings of a transcript: those it starts from, and the words that change them. Must not: know events.

import type { Settings } from "../../lib/core/model/settings.ts";

export const DEFAULTS: Settings = {
  debounceMs: 500,
  debounceMaxMs: 5_000,
  drainTimeMs: 30_000,
  parentShutdownTimeMs: 45_000,
  drain: "full_time",
  liveTimeoutMs: 60_000,
  watchdogMs: 3_000,
  markerRefreshMs: 2_000,
  minGapMs: "parent_shutdown_time",
  onCrash: "exit",
  crashBudget: 3,
  crashWindowMs: 600_000,
  onLostAdmin: "handoff",
  onHang: "report",
  gateWaitMs: 300_000,
  gateWhenUnreachable: "wait",
  readyWhen: "listeners",
  preDrainDelayMs: 0,
  onStop: "drain",
  controlPlaneWaitMs: 30_000,
  rollbackWithinMs: 0,
  binaryTrialMs: 0,
  retryLimit: 3,
  retryBackoffMs: 5_000,
  jitterMs: 0,
  crossPod: false,
  whenSuperseded: "wait",
  gracePeriodMs: 0,
  onSupervisorDeath: "end",
};

/** `onCrash=restart minGapMs=0 slot=b verdict=60000[:slow250][:interrupt]`; `slot=b:kubelet` is without failover. */
export function settings(words: readonly string[], before: Settings): Settings {
  const changed = words.map((word) => {
    const [name = "", value = ""] = word.split("=");
    if (name === "slot") return [name, { name: value.slice(0, 1), failover: !value.endsWith(":kubelet") }];
    if (name === "verdict") return [name, verdictTerms(value)];
    if (!(name in DEFAULTS)) throw new Error(`no such setting: ${name}`);
    return [name, /^\d+$/.test(value) ? Number(value) : value === "true" ? true : value];
  });
  return { ...before, ...Object.fromEntries(changed) };
}

function verdictTerms(value: string): NonNullable<Settings["verdict"]> {
  const interruptDrain = value.endsWith(":interrupt");
  const slowRequestMs = Number(/:slow(\d+)/.exec(value)?.[1] ?? 0);
  return { windowMs: parseInt(value), minRequests: 100, maxErrorRatio: 0.02, slowRequestMs, interruptDrain };
}
