/**
 * Tracks which of a pod's two slots has been requested to serve, by the slot file or the API. standing_by.ts acts on
 * it.
 *
 * @module
 */

import type { Trigger } from "../model/event.ts";
import type { Owner, PodSlot } from "../model/peer_observation.ts";
import type { AskedTakeover, SlotWish } from "../model/peer_phases.ts";
import { refusal } from "../model/refusal.ts";
import type { StepBuilder } from "../model/step_builder.ts";

/** Records the slot that the watched slot file names, or undefined if it names none. */
export function slotNamed(b: StepBuilder, named: PodSlot | undefined): void {
  const { slotWish, phase } = b.state;
  if (named === slotWish.named) return;
  // The value found at startup may already have been acted on. owner.json decides that later.
  const isOpen = phase.kind === "idle" ? undefined : true;
  b.set({ slotWish: { ...slotWish, named, isOpen, settled: undefined } });
}

/**
 * Queues a takeover requested through the API, or refuses it. It stays queued while this slot is still handing over.
 */
export function askTakeover(b: StepBuilder, { source, requests, force, drained }: Trigger): void {
  const { phase, slotWish } = b.state;
  const { slot } = b.settings;
  const drop = (why: ReturnType<typeof refusal>) => b.say({ kind: "trigger_dropped", source, requests, refusal: why });
  if (slot === undefined) {
    return drop(refusal("no_other_slot", "this epochd is not a slot of a pod: expected `epochd run --slot a|b`"));
  }
  const makesWay = phase.kind === "stopping" && phase.after === "stand_by";
  if ((phase.kind === "stopping" && !makesWay) || phase.kind === "ended") {
    return drop(refusal("stopping", "supervisor is stopping, no new epoch is started"));
  }
  if (!makesWay && phase.kind !== "standing_by" && phase.kind !== "handing_over" && phase.kind !== "superseded") {
    return drop(refusal("unchanged", `slot ${slot.name} is already serving, or is about to`));
  }
  const before = slotWish.asked;
  b.say({ kind: "trigger_accepted", source, requests });
  const asked: AskedTakeover = {
    requests: [...before?.requests ?? [], ...requests],
    force: force || before?.force === true,
    ...(drained || before?.drained ? { drained: true } : {}),
  };
  b.set({ slotWish: { ...slotWish, asked } });
}

/** Whether the slot file names this slot and no takeover has been attempted for it yet. */
export function isNamed(b: StepBuilder, owner: Owner | undefined): boolean {
  const { named, isOpen } = b.state.slotWish;
  if (named === undefined || named !== b.settings.slot?.name) return false;
  // If owner.json still names this slot, it is out of date: the other slot has not written it yet.
  return isOpen ?? (owner?.slot?.name !== named && owner?.slot?.settled !== named);
}

/** Returns the slot that starts first when no Envoy is serving: the requested one, else the last to serve, else `a`. */
export function firstSlot({ named, isOpen }: SlotWish, owner: Owner | undefined): PodSlot {
  const isOver = !(isOpen ?? owner?.slot?.settled !== named);
  return (isOver ? undefined : named) ?? owner?.slot?.name ?? "a";
}

/** Marks the slot file's current value as handled, so that it causes no further takeover. */
export function settle(b: StepBuilder): void {
  const { slotWish } = b.state;
  b.set({ slotWish: { ...slotWish, isOpen: false, settled: slotWish.named } });
}

/**
 * Updates the slot request after the other slot's Envoy has died. A request for that slot counts as handled only if the
 * slot did serve.
 */
export function settleDeath(b: StepBuilder, owner: Owner | undefined): void {
  const { slotWish } = b.state;
  const { named } = slotWish;
  const settled = owner?.slot?.name === named ? named : owner?.slot?.settled;
  b.set({ slotWish: { ...slotWish, isOpen: false, settled } });
}

/** Drops a queued takeover request once this slot is serving again. */
export function dropTakeover(b: StepBuilder): void {
  const { phase, slotWish } = b.state;
  const { asked } = slotWish;
  if (asked === undefined || phase.kind !== "serving") return;
  b.set({ slotWish: { ...slotWish, asked: undefined } });
  const why = refusal("unchanged", "this slot is still serving: the successor of its epoch has disappeared");
  b.say({ kind: "trigger_dropped", source: "api", requests: asked.requests, refusal: why });
}
