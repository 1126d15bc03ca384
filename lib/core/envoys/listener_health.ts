// Owns: whether the newest epoch takes new connections: listeners that it does not have yet, or that its control plane took away, or that
// another program closed (POST /drain_listeners), a health check that was failed on purpose (POST /healthcheck/fail).
// Must not: heal it: shutdown managers do the last two before a stop.

import type { Epoch, Identity } from "../model/epoch.ts";
import type { Inventory, Vitals } from "../model/event.ts";
import { askInventory, inventoryOf, inventorySeen } from "./inventory.ts";
import type { Intake, State } from "../model/state.ts";
import type { StepBuilder } from "../model/step_builder.ts";

const LISTENERS = "listener_manager.lds";

/** A successor that is LIVE and not seen yet has closed the listeners as well: by the second look it is seen. */
const LOOKS = 2;

/** `listeners_unasked`: for a moment after LIVE. */
export type IntakeProblem =
  | "listeners_unasked"
  | "listeners_awaited"
  | "listeners_closed"
  | "listeners_removed"
  | "health_failed";

/** Undefined while it takes connections; else why not. */
export function intakeProblem(state: State, epoch: Epoch): IntakeProblem | undefined {
  const { intake } = state;
  if (intake?.attempt !== epoch.attempt) return undefined;
  if (intake.listeners !== "there") return `listeners_${intake.listeners}`;
  if (intake.misses >= LOOKS) {
    // Envoy counts those that another program closed as active (1.38 to 1.40).
    return inventoryOf(state, epoch)?.last.listeners === 0 ? "listeners_removed" : "listeners_closed";
  }
  return intake.hasFailedHealth ? "health_failed" : undefined;
}

/** An epoch without a predecessor is LIVE: whether it has a listener is known in a moment. */
export function awaitListeners(b: StepBuilder, epoch: Epoch): void {
  if (mayLackListeners(b, epoch)) b.set({ intake: { ...intakeOf(b.state, epoch), listeners: "unasked" } });
}

function mayLackListeners(b: StepBuilder, { plan }: Epoch): boolean {
  return plan.hasDynamicListeners === true && b.settings.readyWhen === "listeners";
}

/** Asked for as often as the marker is refreshed. */
export function askIntake(b: StepBuilder, { attempt, number, plan: { admin } }: Epoch): void {
  b.do({ kind: "ask_vitals", attempt, epoch: number, admin });
}

/** What its sockets say. */
export function listeningSeen(b: StepBuilder, epoch: Epoch, { alive, listens }: Vitals): void {
  if (!alive || listens === undefined) return;
  const intake = intakeOf(b.state, epoch);
  if (!listens.traffic && !intake.hasListened) return;
  const isMeant = b.settings.readyWhen === "live" && inventoryOf(b.state, epoch)?.last.listeners === 0;
  const misses = listens.traffic || isMeant ? 0 : intake.misses + 1;
  // The inventory tells whether they were removed, or closed.
  if (misses === 1) askInventory(b, epoch);
  update(b, epoch, { ...intake, hasListened: true, misses, ...(listens.traffic ? { listeners: "there" } : {}) });
}

/** An answer of the newest epoch, whatever the service does; true where it has taken again what it had rejected. */
export function inventoryHeard(b: StepBuilder, epoch: Epoch, inventory: Inventory): boolean {
  listenersSeen(b, epoch, inventory);
  return inventorySeen(b, epoch, inventory);
}

/** Before this is kept as the last inventory. */
function listenersSeen(b: StepBuilder, epoch: Epoch, { listeners, subscriptions = [] }: Inventory): void {
  const isTold = subscriptions.some(({ name, isAnswered }) => name === LISTENERS && isAnswered);
  const isAwaited = listeners === 0 && !isTold && mayLackListeners(b, epoch);
  const intake = intakeOf(b.state, epoch);
  const areBack = listeners > 0 && inventoryOf(b.state, epoch)?.last.listeners === 0;
  update(b, epoch, {
    ...intake,
    listeners: isAwaited ? "awaited" : "there",
    misses: areBack ? 0 : intake.misses,
  });
}

/** What its admin says: DRAINING is a failed health check (1.38 to 1.40). */
export function stateSeen(b: StepBuilder, epoch: Epoch, { state }: Identity): void {
  update(b, epoch, { ...intakeOf(b.state, epoch), hasFailedHealth: state === "DRAINING" });
}

function intakeOf({ intake }: State, { attempt }: Epoch): Intake {
  if (intake?.attempt === attempt) return intake;
  return { attempt, listeners: "there", hasListened: false, misses: 0, hasFailedHealth: false };
}

function update(b: StepBuilder, epoch: Epoch, intake: Intake): void {
  const before = intakeProblem(b.state, epoch);
  b.set({ intake });
  const why = intakeProblem(b.state, epoch);
  if (why === before || why === "listeners_unasked") return;
  if (why === "listeners_awaited") return b.say({ kind: "listeners_awaited", epoch: epoch.number });
  if (why !== undefined) return b.say({ kind: "epoch_withdrawn", epoch: epoch.number, why });
  // What it has never taken it does not take again.
  const isFirst = before === "listeners_unasked" || before === "listeners_awaited";
  if (!isFirst) b.say({ kind: "epoch_restored", epoch: epoch.number });
}
