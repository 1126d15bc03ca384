// Owns: which Envoys of this supervisor live, derived once from the state: their roles, their attempts, what a stop has to end.
// Must not: end any, or hold anything.

import type { Child, Epoch } from "../model/epoch.ts";
import type { Role } from "../model/fact.ts";
import type { Phase, ReplaceStep, State, Stopping } from "../model/state.ts";

/** One living Envoy and its role. */
export type Living = readonly [Child | Epoch, Role];

/** Newest first. */
export function livingEnvoys({ phase, envoys: { predecessor, thirdGenerations } }: State): readonly Living[] {
  const draining = [...(predecessor === undefined ? [] : [predecessor]), ...thirdGenerations];
  return [...inActivity(phase), ...draining.map(({ epoch }) => [epoch, "predecessor"] as const)];
}

/** The epoch that serves, or served last; undefined before the first is LIVE. */
export function newestEpoch(state: State): Epoch | undefined {
  const found = inActivity(state.phase).find(([, role]) => role === "newest")?.[0];
  return found !== undefined && "liveAtMs" in found ? found : undefined;
}

/** What the activity works with; the others drain. */
function inActivity(phase: Phase): readonly Living[] {
  switch (phase.kind) {
    case "idle":
    case "ended":
    case "joining":
    case "superseded":
    case "standing_by":
    case "pausing":
      return [];
    case "handing_over":
      return [[phase.epoch, "predecessor"]];
    case "serving":
      return [[phase.epoch, "newest"]];
    case "replacing":
      return [...some(childOf(phase), "child"), [phase.from, "newest"]];
    case "starting":
      return some(childOf(phase), "child");
    case "stopping":
      return [...some(phase.child, "child"), ...some(phase.newest, "newest")];
  }
}

function some(of: Child | Epoch | undefined, role: Role): readonly Living[] {
  return of === undefined ? [] : [[of, role]];
}

/** The child that is not LIVE, where there is one. */
function childOf({ step }: Extract<Phase, { kind: "starting" | "replacing" }>): Child | undefined {
  return "child" in step ? step.child : undefined;
}

/** Child and newest, as a stop has to treat them when it begins. */
export type ToEnd = Pick<Stopping, "child" | "newest">;

/** Nothing lives but what drains. */
export const NOTHING: ToEnd = { child: undefined, newest: undefined };

/** What a stop that begins now has to end, beside what drains. */
export function toEnd(phase: Phase): ToEnd {
  switch (phase.kind) {
    case "idle":
    case "joining":
    case "superseded":
    case "standing_by":
    case "ended":
    case "stopping":
    case "pausing":
      return NOTHING;
    case "handing_over":
      return { ...NOTHING, newest: phase.epoch };
    case "serving":
      return { ...NOTHING, newest: phase.epoch };
    case "replacing":
      return { ...NOTHING, child: childOf(phase), newest: phase.from };
    case "starting":
      return { ...NOTHING, child: childOf(phase) };
  }
}

/** The living successor of the predecessor. `isTold`: it had reason to end its predecessor before its time. */
export function successorOf(phase: Phase): { readonly epoch: Child | Epoch; readonly isTold: boolean } | undefined {
  switch (phase.kind) {
    case "serving":
      // The failed successor that took the admin made this epoch end its predecessor.
      return { epoch: phase.epoch, isTold: phase.health.kind === "admin_lost" };
    case "replacing":
      return { epoch: phase.from, isTold: hasTakenAdmin(phase.step) || phase.health.kind === "admin_lost" };
    case "handing_over":
      return { epoch: phase.epoch, isTold: true };
    case "stopping": {
      const { newest: epoch, child, step } = phase;
      return epoch && { epoch, isTold: child !== undefined || step.kind === "terminating" };
    }
    case "starting":
      // A child that has not attached comes up alone.
      return phase.step.kind === "initialising" && phase.step.heard !== undefined
        ? { epoch: phase.step.child, isTold: false }
        : undefined;
    case "idle":
    case "joining":
    case "pausing":
    case "superseded":
    case "standing_by":
    case "ended":
      return undefined;
  }
}

/** Together with its admin the serving epoch gives up the predecessor that it still has. */
function hasTakenAdmin(step: ReplaceStep): boolean {
  return step.kind === "initialising" ? step.heard !== undefined : "tookAdmin" in step && step.tookAdmin;
}
