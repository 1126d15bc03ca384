import type { Effect } from "../../core/model/effect.ts";
import type { EventData } from "../../core/model/event.ts";
import type { FleetGate, LastGoodStore } from "./ports.ts";

type PersistentEffect = Extract<
  Effect,
  {
    kind:
      | "request_approval"
      | "release_fleet_lock"
      | "save_fleet_lock"
      | "save_last_good";
  }
>;

interface PersistentPorts {
  readonly gate?: FleetGate;
  readonly lastGood?: LastGoodStore;
}

/**
 * Performs the effects on state that outlives this supervisor: the fleet lock and the last good plan.
 */
export function performPersistentStateEffect(
  effect: PersistentEffect,
  { gate, lastGood }: PersistentPorts,
  submit: (event: EventData) => void,
  onBug: (where: string, error: unknown) => void,
): void {
  const submitResult = <T>(promise: Promise<T> | undefined, toEvent: (value: T) => EventData) => {
    promise?.then((value) => submit(toEvent(value)), (error) => onBug(effect.kind, error));
  };
  const reportRejection = (promise: Promise<void> | undefined) =>
    void promise?.catch((error) => onBug(effect.kind, error));
  switch (effect.kind) {
    case "request_approval":
      return submitResult(
        gate?.requestApproval(effect.serving, effect.rolledBack),
        (response) => ({ kind: "gate_response", response }),
      );
    case "release_fleet_lock":
      return submitResult(gate?.releaseLock(), (problem) => ({ kind: "fleet_lock_released", problem }));
    case "save_fleet_lock":
      return reportRejection(gate?.recordFailure(effect.why));
    case "save_last_good":
      return reportRejection(lastGood?.save(effect));
  }
}
