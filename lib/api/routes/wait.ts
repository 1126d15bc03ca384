import { refusal } from "../../core/model/refusal.ts";
import type { RecordedFact } from "../../observe/record.ts";
import type { Control } from "../../runtime/control.ts";
import type { ApiContext } from "./context.ts";
import { createRestartOutcomeMatcher, type Outcome, type WaitStage } from "./outcome.ts";

type OutcomeTracker = (record: RecordedFact) => Outcome | undefined;

export interface OutcomeWaiter {
  /** Waits for the outcome of a restart request. Resolves to undefined on timeout or if the client disconnects. */
  waitForOutcome(service: string, request: string, until: WaitStage, timeoutMs: number): Promise<Outcome | undefined>;
  /** Waits for a newly added service to become LIVE or to stop. */
  waitForStart(service: string, timeoutMs: number): Promise<Outcome | undefined>;
  close(): void;
}

/** Returns how long a request waits for a stage. A drain adds the service's `parent_shutdown_time`. */
export function getWaitTimeoutMs({ configuration, limits }: ApiContext, service: string, until: WaitStage): number {
  const drainMs = until === "drained" ? configuration.running.config.services[service]?.parentShutdownTimeMs : 0;
  return limits.waitMs + (drainMs ?? 0);
}

/**
 * Starts recording supervisor events, so that a restart's outcome is not missed if it occurs before the request id is
 * known. Call it before making the request. With `afterSeq`, buffered events after that number are included.
 */
export function createOutcomeWaiter(
  control: Control,
  clientDisconnected: AbortSignal,
  afterSeq?: number,
): OutcomeWaiter {
  const seen: RecordedFact[] = [];
  const watching = new Set<(record: RecordedFact) => void>();
  const unsubscribe = control.subscribe((record) => {
    seen.push(record);
    for (const watch of [...watching]) watch(record);
  }, afterSeq);
  const until = (follow: OutcomeTracker, timeoutMs: number) =>
    new Promise<Outcome | undefined>((resolve) => {
      const settle = (found: Outcome | undefined) => {
        clearTimeout(timer);
        clientDisconnected.removeEventListener("abort", giveUp);
        watching.delete(watch);
        resolve(found);
      };
      const giveUp = () => settle(undefined);
      const watch = (record: RecordedFact) => {
        const found = follow(record);
        if (found !== undefined) settle(found);
        return found !== undefined;
      };
      const timer = setTimeout(giveUp, timeoutMs);
      if (seen.some(watch)) return;
      if (clientDisconnected.aborted) return giveUp();
      clientDisconnected.addEventListener("abort", giveUp);
      watching.add(watch);
    });
  return {
    waitForOutcome: (service, request, wanted, timeoutMs) =>
      until(createRestartOutcomeMatcher(service, request, wanted), timeoutMs),
    waitForStart: (service, timeoutMs) => until(createServiceStartOutcomeMatcher(service), timeoutMs),
    close: () => {
      watching.clear();
      unsubscribe();
    },
  };
}

function createServiceStartOutcomeMatcher(service: string): OutcomeTracker {
  return ({ service: subject, fact }) => {
    if (subject !== service) return undefined;
    if (fact.kind === "epoch_live") return { kind: "live", from: fact.epoch, to: fact.epoch, tookMs: fact.tookMs };
    if (fact.kind !== "ended") return undefined;
    return { kind: "refused", refusal: refusal("child_died", `service ${service} has stopped: ${fact.reason}`) };
  };
}
