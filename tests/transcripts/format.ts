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

/** Formats the service's phase, readiness, epochs, queued triggers and running timers as one line. */
export function formatState(state: State, nowMs: number, timers: readonly TimerName[]): string {
  const { phase, step, epochs, waiting } = deriveStatus(state, nowMs);
  const epochList = epochs.map(({ epoch, attempt, role }) => `${role} ${epoch} (${attempt})`).join(", ");
  const running = timers.toSorted().join(" ");
  return [
    step === undefined ? phase : `${phase} ${step}`,
    isReady(state) ? "Ready" : "not ready",
    epochList === "" ? "no epoch" : epochList,
    ...(waiting === undefined ? [] : [`waiting: ${waiting.sources.join(" ")}`]),
    `timers: ${running === "" ? "none" : running}`,
  ].join(" | ");
}

/** Formats an effect as one line. Returns undefined for `clear_timer`, which is visible in the state line instead. */
export function formatEffect(effect: Effect): string | undefined {
  switch (effect.kind) {
    case "clear_timer":
      return undefined;
    case "set_timer":
      return `timer ${effect.name} ${effect.afterMs} ms`;
    default:
      return formatFields(effect);
  }
}

/** Whether every commit has this effect only for the sake of its probation and a possible rollback. */
export function isProbationEffect(effect: Effect): boolean {
  if (effect.kind === "set_timer") return effect.name === "probation";
  return effect.kind === "keep_binary" || effect.kind === "save_last_good";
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
  if ("key" in value) return String(value.key);
  if ("digest" in value) return "mark" in value && value.mark ? `${value.digest}@${value.mark}` : String(value.digest);
  if ("detail" in value && "name" in value) return `"${value.name}: ${value.detail}"`;
  if ("signal" in value) return String(value.signal);
  if ("code" in value) return String(value.code);
  const entries = Object.entries(value).filter(([, one]) => one !== undefined);
  const isByFile = entries.every(([name]) => name === "bootstrap" || name === "binary");
  return isByFile ? entries.map(([name, one]) => `${name}:${formatValue(one)}`).join(",") : JSON.stringify(value);
}
