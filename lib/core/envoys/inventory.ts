// Owns: what the newest epoch has loaded: how much, since when its control plane is connected, which updates it has rejected.
// Must not: judge whether it is Ready (intake.ts does), or hold back a handoff.

import type { Epoch } from "../model/epoch.ts";
import type { Inventory, Subscription } from "../model/event.ts";
import type { KnownInventory, State } from "../model/state.ts";
import type { StepBuilder } from "../model/step_builder.ts";
import { CONTROL_PLANE_POLL_MS, INVENTORY_MS } from "../model/timing.ts";

/** What is loaded, and whether the control plane is there. */
export function askInventory(b: StepBuilder, { attempt, plan: { admin, controlPlaneClusters } }: Epoch): void {
  b.do({
    kind: "ask_inventory",
    attempt,
    admin,
    ...(controlPlaneClusters === undefined ? {} : { controlPlaneClusters }),
  });
}

/** Undefined until this epoch has answered. */
export function inventoryOf({ inventory }: State, { attempt }: Pick<Epoch, "attempt">): KnownInventory | undefined {
  return inventory?.attempt === attempt ? inventory : undefined;
}

/** As it begins to serve, and as it serves again: what is static is asked for once. */
export function keepInventory(b: StepBuilder, epoch: Epoch): void {
  const known = inventoryOf(b.state, epoch);
  if (known === undefined) return askInventory(b, epoch);
  if (known.last.subscriptions !== undefined) b.timer("inventory", INVENTORY_MS);
}

/** An answer of the newest epoch; true where it has taken again what it had rejected. */
export function inventorySeen(b: StepBuilder, epoch: Epoch, inventory: Inventory): boolean {
  const before = inventoryOf(b.state, epoch);
  const isSame = before?.last.controlPlaneConnected === inventory.controlPlaneConnected;
  const rejected = rejectedOf(inventory, before);
  b.set({
    inventory: {
      attempt: epoch.attempt,
      last: inventory,
      controlPlaneSinceMs: before !== undefined && isSame ? before.controlPlaneSinceMs : b.nowMs,
      rejected,
    },
  });
  const known = before?.rejected ?? [];
  const isNews = rejected.some((name) => !known.includes(name));
  if (isNews) b.say({ kind: "update_rejected", epoch: epoch.number, subscriptions: rejected });
  const isMended = rejected.length === 0 && known.length > 0;
  if (isMended) b.say({ kind: "update_accepted", epoch: epoch.number });
  return isMended;
}

/** The next question, where its answer may be another one. `isUrgent`: Ready waits for it. */
export function planInventory(b: StepBuilder, epoch: Epoch, isUrgent: boolean): void {
  const known = inventoryOf(b.state, epoch);
  if (known !== undefined && known.last.subscriptions === undefined) return;
  b.timer("inventory", isUrgent ? CONTROL_PLANE_POLL_MS : INVENTORY_MS);
}

/** Envoy counts both and does not tell which came last: what grew since the last look does. Of both, the good one is believed. */
function rejectedOf({ subscriptions = [] }: Inventory, before: KnownInventory | undefined): readonly string[] {
  const was = new Map(before?.last.subscriptions?.map((one) => [one.name, one]));
  const isRejected = ({ name, isAnswered, accepted, rejected }: Subscription) => {
    const last = was.get(name);
    if (!isAnswered || last === undefined || accepted > last.accepted) return false;
    return rejected > last.rejected || before?.rejected.includes(name) === true;
  };
  return subscriptions.filter(isRejected).map(({ name }) => name);
}

/**
 * Of what the serving epoch has: subscriptions that its successor soon stops waiting for, and would be LIVE without. The last quarter of its time is left
 * for a busy machine.
 */
export function soonLacking(before: Inventory, now: Inventory): readonly string[] {
  const lacks = lacking(before, now);
  return (now.subscriptions ?? []).filter(({ name, givesUp }) =>
    lacks.includes(name) && givesUp !== undefined && givesUp.inMs <= givesUp.ofMs / 4
  ).map(({ name }) => name);
}

/** Of what its predecessor had: subscriptions to which no answer came before this epoch was LIVE. */
export function lacking(before: Inventory, now: Inventory): readonly string[] {
  const had = new Set(before.subscriptions?.filter(({ isAnswered }) => isAnswered).map(({ name }) => name));
  return (now.subscriptions ?? []).filter(({ name, isAnswered }) => !isAnswered && had.has(name)).map(({ name }) =>
    name
  );
}
