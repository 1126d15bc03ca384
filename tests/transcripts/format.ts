/**
 * Formats the core's state, effects and facts as the output lines of a transcript.
 *
 * @module
 */

import type { Effect } from "../../lib/core/model/effect.ts";
import type { TimerName } from "../../lib/core/model/event.ts";
import type { Fact } from "../../lib/core/model/fact.ts";
import type { State } from "../../lib/core/model/state.ts";
import { isReady } from "../../lib/core/status/readiness.ts";
import { deriveStatus } from "../../lib/core/status/view.ts";
import { INPUT_NAMES, type InputName, type Override } from "../../lib/core/model/inputs.ts";
import type { Settings } from "../../lib/core/model/settings.ts";

/** Formats the service's phase, readiness, epochs, queued change, unusual sync status and running timers as one line. */
export function formatState(state: State, settings: Settings, nowMs: number, timers: readonly TimerName[]): string {
  const { phase, step, epochs, waiting, sync } = deriveStatus(state, settings, nowMs);
  const epochList = epochs.map(({ epoch, attempt, role }) => `${role} ${epoch} (${attempt})`).join(", ");
  const running = timers.toSorted().join(" ");
  return [
    step === undefined ? phase : `${phase} ${step}`,
    isReady(state) ? "Ready" : "not ready",
    epochList === "" ? "no epoch" : epochList,
    ...(waiting === undefined ? [] : [`waiting: ${waiting.sources.join(" ")}`]),
    ...(sync === undefined || sync.state === "synced" || sync.state === "applying" ? [] : [sync.state]),
    `timers: ${running === "" ? "none" : running}`,
  ].join(" | ");
}

/** Formats an effect as one line. Returns undefined for `clear_timer` and for `keep_content`, which every commit has. */
export function formatEffect(effect: Effect): string | undefined {
  switch (effect.kind) {
    case "keep_content":
    case "clear_timer":
      return undefined;
    case "save_overrides":
      return formatFields(effect).replace(" overrides=", " ");
    case "set_timer":
      return `timer ${effect.name} ${effect.afterMs} ms`;
    default:
      return formatFields(effect);
  }
}

/** Whether every commit has this effect only for the sake of its probation and a possible rollback. */
export function isProbationEffect(effect: Effect): boolean {
  if (effect.kind === "set_timer") return effect.name === "probation";
  return effect.kind === "save_last_good";
}

export function formatFact(fact: Fact): string {
  return formatFields(fact);
}

function formatFields({ kind, ...rest }: Effect | Fact): string {
  const fields = Object.entries(rest).filter(([name, value]) => name !== "admin" && value !== undefined).map(
    ([name, value]) => {
      const text = formatValue(value);
      return text === "" ? [] : `${name}=${text}`;
    },
  );
  return [kind, ...fields.flat()].join(" ");
}

function formatValue(value: unknown): string {
  if (Array.isArray(value)) return value.map(formatValue).join(",");
  if (typeof value !== "object" || value === null) return String(value);
  if ("path" in value && "epoch" in value) return String(value.epoch);
  if ("flags" in value && "bootstrap" in value && "binary" in value && typeof value.flags === "string") {
    return `${value.bootstrap}+${value.binary}`;
  }
  if ("use" in value) return formatOverride(value as Override);
  if ("digest" in value) return "mark" in value && value.mark ? `${value.digest}@${value.mark}` : String(value.digest);
  if ("detail" in value && "name" in value) return `"${value.name}: ${value.detail}"`;
  if ("signal" in value) return String(value.signal);
  if ("code" in value) return String(value.code);
  const entries = Object.entries(value).filter(([, one]) => one !== undefined);
  const isByFile = entries.every(([name]) => INPUT_NAMES.includes(name as InputName));
  return isByFile ? entries.map(([name, one]) => `${name}:${formatValue(one)}`).join(",") : JSON.stringify(value);
}

function formatOverride(override: Override): string {
  const detail = override.kind === "push"
    ? override.isOnProbation ? "(push on probation)" : "(push)"
    : override.mark
    ? `@${override.mark}`
    : "";
  return `${override.accepted}->${override.use}${detail}`;
}
