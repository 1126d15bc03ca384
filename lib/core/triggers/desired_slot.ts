// Owns: which slot of the pod is asked to serve, and until when that counts. Must not: start anything; standing_by.ts does.

import type { Trigger } from "../model/event.ts";
import type { Owner, PodSlot } from "../model/peer_observation.ts";
import type { AskedTakeover, SlotWish } from "../model/peer_phases.ts";
import { refusal } from "../model/refusal.ts";
import type { StepBuilder } from "../model/step_builder.ts";

/** The watched file names a slot, or none. */
export function slotNamed(b: StepBuilder, named: PodSlot | undefined): void {
  const { slotWish, phase } = b.state;
  if (named === slotWish.named) return;
  // What stood there at the start may have had its try.
  const isOpen = phase.kind === "idle" ? undefined : true;
  b.set({ slotWish: { ...slotWish, named, isOpen, settled: undefined } });
}

/** By the API. It waits while this slot hands over, since that ends soon. */
export function askTakeover(b: StepBuilder, { source, requests, force, drained }: Trigger): void {
  const { phase, slotWish } = b.state;
  const { slot } = b.settings;
  const drop = (why: ReturnType<typeof refusal>) => b.say({ kind: "trigger_dropped", source, requests, refusal: why });
  if (slot === undefined) {
    return drop(refusal("no_other_slot", "this epochd is no slot of a pod: expected `epochd run --slot a|b`"));
  }
  const makesWay = phase.kind === "stopping" && phase.after === "stand_by";
  if ((phase.kind === "stopping" && !makesWay) || phase.kind === "ended") {
    return drop(refusal("stopping", "supervisor is stopping, no new epoch is started"));
  }
  if (!makesWay && phase.kind !== "standing_by" && phase.kind !== "handing_over" && phase.kind !== "superseded") {
    return drop(refusal("unchanged", `slot ${slot.name} serves already, or is about to`));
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

/** This slot is named by the file, and has not tried since. */
export function isNamed(b: StepBuilder, owner: Owner | undefined): boolean {
  const { named, isOpen } = b.state.slotWish;
  if (named === undefined || named !== b.settings.slot?.name) return false;
  // Its own record is of the time before: the other slot has not written yet.
  return isOpen ?? (owner?.slot?.name !== named && owner?.slot?.settled !== named);
}

/** The slot that comes first where no Envoy serves: the one that is named, else the one that served last, else `a`. */
export function firstSlot({ named, isOpen }: SlotWish, owner: Owner | undefined): PodSlot {
  const isOver = !(isOpen ?? owner?.slot?.settled !== named);
  return (isOver ? undefined : named) ?? owner?.slot?.name ?? "a";
}

/** Whatever was asked for has had its try, or has been overtaken by a newer wish. */
export function settle(b: StepBuilder): void {
  const { slotWish } = b.state;
  b.set({ slotWish: { ...slotWish, isOpen: false, settled: slotWish.named } });
}

/** The other slot is gone. It has lost what it was named for if it served; if it never did, that still counts. */
export function settleDeath(b: StepBuilder, owner: Owner | undefined): void {
  const { slotWish } = b.state;
  const { named } = slotWish;
  const settled = owner?.slot?.name === named ? named : owner?.slot?.settled;
  b.set({ slotWish: { ...slotWish, isOpen: false, settled } });
}

/** Called after every step: once this slot serves, the wish is fulfilled. */
export function dropTakeover(b: StepBuilder): void {
  const { phase, slotWish } = b.state;
  const { asked } = slotWish;
  if (asked === undefined || phase.kind !== "serving") return;
  b.set({ slotWish: { ...slotWish, asked: undefined } });
  const why = refusal("unchanged", "this slot serves: the successor of its epoch has vanished");
  b.say({ kind: "trigger_dropped", source: "api", requests: asked.requests, refusal: why });
}
