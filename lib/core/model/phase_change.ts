import type { Epoch, Exit } from "./epoch.ts";
import type { HandingOver, StandbyEntry } from "./peer_phases.ts";
import type { Predecessor, StartGoal } from "./envoys.ts";
import type { Stopping } from "./state.ts";

/**
 * A request to enter another phase, which transition.ts carries out after the event handler returns. It lets a phase
 * enter one whose module it may not import.
 */
export type PhaseChange =
  /** Look for a peer's epoch before starting Envoy. */
  | { readonly kind: "join"; readonly tries: number; readonly wish?: StartGoal }
  /** Start epoch 0 as soon as no other Envoy conflicts with it. */
  | { readonly kind: "start_afresh"; readonly goal: StartGoal }
  | { readonly kind: "stop"; readonly stopping: Stopping }
  /** A peer's successor has attached to `epoch`. `drained` is set if `epoch` was already our draining predecessor. */
  | {
    readonly kind: "hand_over";
    readonly epoch: Epoch;
    readonly stop: HandingOver["stop"];
    readonly drained?: Predecessor;
    readonly isDeaf?: boolean;
  }
  /** Put this slot on standby and leave serving to the other one. */
  | ({ readonly kind: "stand_by" } & StandbyEntry)
  /** The serving epoch exited cleanly, probably terminated by a peer's successor that has not been seen yet. */
  | { readonly kind: "supersede"; readonly epoch: Epoch; readonly exit: Exit };
