import type { Effect } from "../../core/model/effect.ts";
import type { EventData } from "../../core/model/event.ts";
import type { FleetGate, RefusedBootstraps } from "./ports.ts";

type PersistentEffect = Extract<
  Effect,
  { kind: "ask_gate" | "leave_gate" | "keep_place" | "keep_admitted" | "keep_refused" | "ask_refused" }
>;

interface PersistentPorts {
  readonly gate?: FleetGate;
  readonly refused?: RefusedBootstraps;
}

/**
 * Performs the effects on state that outlives this supervisor: the fleet lock, and the approved and rolled-back
 * bootstraps.
 */
export function performPersistentEffect(
  effect: PersistentEffect,
  { gate, refused }: PersistentPorts,
  submit: (toEvent: EventData) => void,
  onBug: (where: string, error: unknown) => void,
): void {
  const submitResult = <T>(promise: Promise<T> | undefined, toEvent: (value: T) => EventData) => {
    promise?.then((value) => submit(toEvent(value)), (error) => onBug(effect.kind, error));
  };
  const reportRejection = (promise: Promise<void> | undefined) =>
    void promise?.catch((error) => onBug(effect.kind, error));
  switch (effect.kind) {
    case "ask_gate":
      return submitResult(
        gate?.requestApproval(effect.serving, effect.refused),
        (answer) => ({ kind: "gate_answered", answer }),
      );
    case "leave_gate":
      return submitResult(gate?.releaseLock(), (problem) => ({ kind: "gate_left", problem }));
    case "keep_place":
      return reportRejection(gate?.recordFailure(effect.why));
    case "keep_admitted":
      return reportRejection(gate?.recordApproved(effect.bootstrap));
    case "keep_refused":
      return reportRejection(refused?.save(effect.refused, effect.good));
    case "ask_refused":
      return submitResult(refused?.all(), (refused) => ({ kind: "refused_found", refused }));
  }
}
