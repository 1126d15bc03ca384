/**
 * Detects that the serving epoch is not accepting connections: its control plane has sent no listeners or removed them,
 * or another program called /drain_listeners or /healthcheck/fail. epochd only reports this, because shutdown managers
 * make those calls on purpose.
 *
 * @module
 */

import type { Epoch, Identity } from "../model/epoch.ts";
import type { Inventory, Vitals } from "../model/event.ts";
import { askInventory, inventoryOf, inventorySeen } from "./inventory.ts";
import type { Intake, State } from "../model/state.ts";
import type { StepBuilder } from "../model/step_builder.ts";

const LISTENERS = "listener_manager.lds";

/**
 * Consecutive checks without a listening socket before it counts. One is not enough: a successor that has just become
 * LIVE also closes them.
 */
const LOOKS = 2;

/** Why an epoch is not accepting connections. `listeners_unasked` lasts only until the first query after LIVE. */
export type IntakeProblem =
  | "listeners_unasked"
  | "listeners_awaited"
  | "listeners_closed"
  | "listeners_removed"
  | "health_failed";

/** Returns why an epoch is not accepting connections, or undefined if it is. */
export function intakeProblem(state: State, epoch: Epoch): IntakeProblem | undefined {
  const { intake } = state;
  if (intake?.attempt !== epoch.attempt) return undefined;
  if (intake.listeners !== "there") return `listeners_${intake.listeners}`;
  if (intake.misses >= LOOKS) {
    // Envoy still counts listeners closed by /drain_listeners as active (1.38 to 1.40).
    return inventoryOf(state, epoch)?.last.listeners === 0 ? "listeners_removed" : "listeners_closed";
  }
  return intake.hasFailedHealth ? "health_failed" : undefined;
}

/** Holds back readiness of a newly LIVE epoch that gets its listeners by xDS, until it is known to have one. */
export function awaitListeners(b: StepBuilder, epoch: Epoch): void {
  if (mayLackListeners(b, epoch)) b.set({ intake: { ...intakeOf(b.state, epoch), listeners: "unasked" } });
}

function mayLackListeners(b: StepBuilder, { plan }: Epoch): boolean {
  return plan.hasDynamicListeners === true && b.settings.readyWhen === "listeners";
}

/** Queries the epoch's listening sockets. Runs at every refresh of the ready marker. */
export function askIntake(b: StepBuilder, { attempt, number, plan: { admin } }: Epoch): void {
  b.do({ kind: "ask_vitals", attempt, epoch: number, admin });
}

/** Updates the listener health from the epoch's listening sockets. */
export function listeningSeen(b: StepBuilder, epoch: Epoch, { alive, listens }: Vitals): void {
  if (!alive || listens === undefined) return;
  const intake = intakeOf(b.state, epoch);
  if (!listens.traffic && !intake.hasListened) return;
  const isMeant = b.settings.readyWhen === "live" && inventoryOf(b.state, epoch)?.last.listeners === 0;
  const misses = listens.traffic || isMeant ? 0 : intake.misses + 1;
  // The inventory shows whether the control plane removed the listeners or another program closed them.
  if (misses === 1) askInventory(b, epoch);
  update(b, epoch, { ...intake, hasListened: true, misses, ...(listens.traffic ? { listeners: "there" } : {}) });
}

/**
 * Records the serving epoch's inventory and listener health. Returns true if its rejected xDS updates have been
 * resolved.
 */
export function inventoryHeard(b: StepBuilder, epoch: Epoch, inventory: Inventory): boolean {
  listenersSeen(b, epoch, inventory);
  return inventorySeen(b, epoch, inventory);
}

/**
 * Updates the listener health from an inventory. Call it before storing the inventory, since it compares with the
 * previous one.
 */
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

/** Updates the listener health from /server_info, where DRAINING means a failed health check (Envoy 1.38 to 1.40). */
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
  // The first listener is not reported as a restoration.
  const isFirst = before === "listeners_unasked" || before === "listeners_awaited";
  if (!isFirst) b.say({ kind: "epoch_restored", epoch: epoch.number });
}
