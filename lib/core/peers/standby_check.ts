// Owns: whether the executable and the bootstrap of a standby would serve, and when it checks that. Must not: take over.

import { RECHECK_FIRST_MS, RECHECK_MAX_MS } from "../model/timing.ts";
import { checkAttempt, type StandbyCheck, type StandingBy } from "../model/peer_phases.ts";
import type { Refusal } from "../model/refusal.ts";
import type { PodSlot } from "../model/peer_observation.ts";
import type { StepBuilder } from "../model/step_builder.ts";

/** New content is checked at once. A refusal is checked again later: a full disk or a missing certificate passes without a change of content. */
export function isCheckDue(b: StepBuilder, check: StandbyCheck): boolean {
  if (checkAttempt(check) !== undefined) return false;
  if (check.kind === "due" || check.seenAtMs !== b.state.seenChangedAtMs) return true;
  return check.kind === "unable" && check.recheck !== undefined && b.nowMs >= check.recheck.atMs;
}

/** Whether the check has passed, or may pass, without a comparison with this hot restart version of the serving Envoy. */
export function lacksVersion({ check, hotRestartVersion }: StandingBy, version: string | undefined): boolean {
  return version !== hotRestartVersion && (check.kind === "able" || checkAttempt(check) !== undefined);
}

/** Starts the preflight of a check, in place of one that runs. */
export function beginCheck(b: StepBuilder, phase: StandingBy): void {
  cancelCheck(b, phase);
  const { check: last, hotRestartVersion } = phase;
  const seenAtMs = b.state.seenChangedAtMs;
  const attempt = b.nextAttempt();
  const check: StandbyCheck = last.kind === "unable" && last.recheck !== undefined && last.seenAtMs === seenAtMs
    ? { ...last, recheck: { ...last.recheck, attempt } }
    : { kind: "running", attempt, seenAtMs };
  b.to({ ...phase, check });
  const fits = hotRestartVersion === undefined ? {} : { hotRestartVersion };
  b.do({ kind: "preflight", attempt, depth: "full", provenKeys: [], joining: true, ...fits });
}

/** Takes the answer of that preflight. The log gets a refusal once, not with each repetition. */
export function finishCheck(b: StepBuilder, phase: StandingBy, slot: PodSlot, refusal: Refusal | undefined): void {
  if (phase.check.kind === "due") return;
  const { seenAtMs } = phase.check;
  if (refusal === undefined) {
    b.say({ kind: "standby_checked", slot });
    return b.to({ ...phase, check: { kind: "able", seenAtMs } });
  }
  const last = phase.check.kind === "unable" ? phase.check : undefined;
  if (last?.refusal.name !== refusal.name) b.say({ kind: "standby_checked", slot, refusal });
  const pauseMs = last?.recheck === undefined ? RECHECK_FIRST_MS : Math.min(2 * last.recheck.pauseMs, RECHECK_MAX_MS);
  b.to({ ...phase, check: { kind: "unable", seenAtMs, refusal, recheck: { pauseMs, atMs: b.nowMs + pauseMs } } });
}

/** Ends the preflight of a check that runs. */
export function cancelCheck(b: StepBuilder, { check }: StandingBy): void {
  const attempt = checkAttempt(check);
  if (attempt !== undefined) b.do({ kind: "cancel_preflight", attempt });
}
