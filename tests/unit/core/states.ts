/**
 * Builders for minimal core states to start tests from.
 *
 * @module
 */

import type { Child, Epoch, Plan } from "../../../lib/core/model/epoch.ts";
import type { Settings } from "../../../lib/core/model/settings.ts";
import type { DrainingEpoch, Handoff } from "../../../lib/core/model/envoys.ts";
import { initialState, type Phase, type Serving, type State } from "../../../lib/core/model/state.ts";
import { launchPlanFromName, privateAdminOf } from "../../transcripts/script.ts";
import { toInputs } from "../../../lib/core/model/inputs.ts";
import { DEFAULTS } from "../../transcripts/settings.ts";

export const settings: Settings = DEFAULTS;
export { launchPlanFromName as plan };

export function makeChild(spawnId: number, epochNumber: number, launchPlan: Plan = launchPlanFromName("b0")): Child {
  const admin = privateAdminOf(epochNumber);
  return { attempt: spawnId, number: epochNumber, plan: launchPlan, admin, spawnedAtMs: 1_000, pid: 1_000 + spawnId };
}

export function makeEpoch(spawnId: number, epochNumber: number, launchPlan: Plan = launchPlanFromName("b0")): Epoch {
  const version = "x/1.40.0/Clean/RELEASE/BoringSSL";
  return { ...makeChild(spawnId, epochNumber, launchPlan), liveAtMs: 1_500, version, hotRestartVersion: "11.104" };
}

export const handoff: Handoff = {
  id: 1,
  source: "signal",
  requests: [],
  plan: launchPlanFromName("b0"),
  beganAtMs: 1_000,
};

/** Returns a draining epoch that this supervisor has started. */
export function makeDraining(spawnId: number, number: number, patch: Partial<DrainingEpoch> = {}): DrainingEpoch {
  const process = makeEpoch(spawnId, number);
  return { number, process, handoff, sinceMs: 1_500, deadlineMs: 901_500, sharesUdp: false, ...patch };
}

export function makeServingState(patch: Partial<Serving> = {}, draining: readonly DrainingEpoch[] = []): State {
  const phase: Serving = {
    kind: "serving",
    epoch: makeEpoch(2, 0),
    compare: undefined,
    ...patch,
  };
  return makeState(phase, { draining });
}

export function makeState(phase: Phase, patch: Partial<State> = {}): State {
  const read = (digest: string) => ({ kind: "usable", digest, atMs: 0 }) as const;
  const observed = { bootstrap: read("b0"), binary: read("x0") };
  return { ...initialState, observed, accepted: toInputs(launchPlanFromName("b0")), attempts: 2, phase, ...patch };
}
