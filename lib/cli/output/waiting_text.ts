// Owns: what a trigger waits for, in words. Must not: decide it.

import type { WaitingStatus } from "../../core/status/status.ts";
import { oneLine, showMs } from "../../observe/words.ts";

/** `epoch 3 drains, starts in about 10 s`. */
export function waitingText(waiting: WaitingStatus): string {
  const { startsInMs, refusal } = waiting;
  const turn = `${whyOf(waiting)}${startsInMs === undefined ? "" : `, starts in about ${showMs(startsInMs)}`}`;
  return refusal === undefined ? turn : `${turn}, and will be refused (${refusal.name}): ${oneLine(refusal.detail)}`;
}

function whyOf({ reason, handoff, epoch, why }: WaitingStatus): string {
  switch (reason) {
    case "handoff":
      return handoff === undefined ? "a handoff is under way" : `handoff ${handoff} is under way`;
    case "predecessor_drains":
      return epoch === undefined ? "a predecessor drains" : `epoch ${epoch} drains`;
    case "hung":
      return "the serving epoch does not answer";
    case "min_gap":
      return "the least gap between two hot restarts (--min-gap) runs";
    case "jitter":
      return "a random delay (--jitter) runs";
    case "gate":
      return `at the gate of the fleet${why === undefined ? "" : `: ${oneLine(why)}`}`;
    default:
      return "no epoch serves yet";
  }
}
