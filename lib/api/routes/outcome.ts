/**
 * Derives the outcome of a restart request from the supervisor events that carry its request id.
 *
 * @module
 */

import { type Refusal, refusal } from "../../core/model/refusal.ts";
import type { RecordedFact } from "../../observe/record.ts";

/**
 * The stage of a restart to wait for. `accepted`: it is queued or running. `live`: the new epoch is serving. `drained`:
 * the predecessor has also exited. `probation`: the new epoch's probation is over.
 */
export type WaitStage = "accepted" | WaitFlagValue;
/** The values of `--wait`. */
export type WaitFlagValue = "live" | "drained" | "probation";

export type Outcome =
  | { readonly kind: "accepted" }
  | {
    readonly kind: "live";
    readonly from: number;
    readonly to: number;
    readonly tookMs: number;
    readonly cuts?: string;
  }
  | {
    readonly kind: "drained";
    readonly from: number;
    readonly to: number;
    readonly tookMs?: number;
    readonly drainedMs: number;
    readonly cuts?: string;
  }
  | {
    readonly kind: "probation";
    readonly from: number;
    readonly to: number;
    readonly probation: "passed" | "unknown";
    readonly why: string;
    readonly cuts?: string;
  }
  | { readonly kind: "refused"; readonly refusal: Refusal };

/**
 * Returns a function to call with every supervisor event in order. It returns the request's outcome once the `until`
 * stage is reached or the request fails, and undefined before that.
 */
export function createRestartOutcomeMatcher(
  service: string,
  request: string,
  until: WaitStage,
): (record: RecordedFact) => Outcome | undefined {
  let tookMs: number | undefined;
  let from = 0;
  let cuts: { readonly cuts?: string } = {};
  return ({ service: subject, fact }) => {
    if (subject !== service) return undefined;
    if (fact.kind === "ended") {
      return { kind: "refused", refusal: refusal("stopping", `service ${service} has stopped: ${fact.reason}`) };
    }
    if (!("requests" in fact) || !fact.requests.includes(request)) return undefined;
    switch (fact.kind) {
      case "trigger_dropped":
      case "handoff_failed":
        return { kind: "refused", refusal: fact.refusal };
      case "request_fulfilled":
        return { kind: "live", from: fact.epoch, to: fact.epoch, tookMs: 0 };
      case "handoff_live":
        tookMs = fact.tookMs;
        from = fact.from;
        if (fact.cuts !== undefined) cuts = { cuts: fact.cuts };
        if (until === "drained" || (until === "probation" && fact.probationMs !== undefined)) return undefined;
        return { kind: "live", from, to: fact.to, tookMs, ...cuts };
      case "probation_ended":
        if (until !== "probation") return undefined;
        if (fact.outcome === "failed") return { kind: "refused", refusal: refusal("probation_failed", fact.why) };
        return { kind: "probation", from, to: fact.epoch, probation: fact.outcome, why: fact.why, ...cuts };
      case "handoff_done":
        if (until === "probation") return undefined;
        return {
          kind: "drained",
          from: fact.from,
          to: fact.to,
          drainedMs: fact.drainedMs,
          tookMs,
          ...cuts,
        };
      case "trigger_accepted":
      case "trigger_coalesced":
      case "handoff_began":
        return until === "accepted" ? { kind: "accepted" } : undefined;
    }
  };
}
