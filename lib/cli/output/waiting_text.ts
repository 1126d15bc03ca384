import type { WaitingStatus } from "../../core/status/status.ts";
import { formatDuration, sanitiseLine } from "../../observe/format.ts";

/** Explains why a hot restart is queued, such as `handoff 3 is in progress`. */
export function explainQueuedRestart(waiting: WaitingStatus): string {
  const { startsInMs, refusal } = waiting;
  const text = `${formatQueueReason(waiting)}${
    startsInMs === undefined ? "" : `, starts in about ${formatDuration(startsInMs)}`
  }`;
  return refusal === undefined
    ? text
    : `${text}, and will be refused (${refusal.name}): ${sanitiseLine(refusal.detail)}`;
}

function formatQueueReason({ reason, handoff, epoch }: WaitingStatus): string {
  switch (reason) {
    case "handoff":
      return handoff === undefined ? "a handoff is in progress" : `handoff ${handoff} is in progress`;
    case "predecessor_drains":
      return `no more epochs can drain while ${epoch === undefined ? "the oldest" : `epoch ${epoch}`} is draining`;
    case "admin_silent":
      return "the admin of the serving epoch does not respond";
    case "jitter":
      return "the random delay (--jitter) has not elapsed";
    default:
      return "no epoch is serving yet";
  }
}
