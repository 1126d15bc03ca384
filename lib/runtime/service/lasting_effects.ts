import type { Effect } from "../../core/model/effect.ts";
import type { EventData } from "../../core/model/event.ts";
import type { FleetGate, RefusedBootstraps } from "./ports.ts";

type LastingEffect = Extract<
  Effect,
  { kind: "ask_gate" | "leave_gate" | "keep_place" | "keep_admitted" | "keep_refused" | "ask_refused" }
>;

interface Lasting {
  readonly gate?: FleetGate;
  readonly refused?: RefusedBootstraps;
}

/**
 * Performs the effects on state that outlives this supervisor: the fleet lock, and the approved and rolled-back
 * bootstraps.
 */
export function performLasting(
  effect: LastingEffect,
  { gate, refused }: Lasting,
  submit: (happening: EventData) => void,
  bug: (where: string, error: unknown) => void,
): void {
  const answer = <T>(promise: Promise<T> | undefined, happening: (value: T) => EventData) => {
    promise?.then((value) => submit(happening(value)), (error) => bug(effect.kind, error));
  };
  const keep = (promise: Promise<void> | undefined) => void promise?.catch((error) => bug(effect.kind, error));
  switch (effect.kind) {
    case "ask_gate":
      return answer(gate?.ask(effect.serving, effect.refused), (answer) => ({ kind: "gate_answered", answer }));
    case "leave_gate":
      return answer(gate?.leave(), (problem) => ({ kind: "gate_left", problem }));
    case "keep_place":
      return keep(gate?.keepPlace(effect.why));
    case "keep_admitted":
      return keep(gate?.keepAdmitted(effect.bootstrap));
    case "keep_refused":
      return keep(refused?.keep(effect.refused, effect.good));
    case "ask_refused":
      return answer(refused?.all(), (refused) => ({ kind: "refused_found", refused }));
  }
}
