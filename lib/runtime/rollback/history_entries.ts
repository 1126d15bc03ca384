/**
 * The entries of `epochd history` that come from revisions.
 *
 * @module
 */

import type { HandoffRecord } from "../../observe/handoff_history/handoff_tracker.ts";
import { getBootstrapDigest, type Revision } from "./revision.ts";

/** A revision as the API returns it. */
export interface PastRevision extends Pick<Revision, "id" | "source" | "who" | "why" | "reason"> {
  readonly kind: "revision";
  readonly at: string;
  readonly state: "running" | "replaced" | "rolled_back";
}

/** A handoff as the API returns it. */
export interface PastHandoff extends HandoffRecord {
  readonly kind: "handoff";
  /** The ID of the revision that the new epoch ran. Absent if it never served, or the revision is no longer kept. */
  readonly revision?: number;
}

/** Converts revisions, newest first, for the API. */
export function toPastRevisions(revisions: readonly Revision[]): readonly PastRevision[] {
  return revisions.map(({ id, wallMs, source, who, why, reason, rolledBack }, index) => {
    const state = rolledBack !== undefined ? "rolled_back" : index === 0 ? "running" : "replaced";
    return { kind: "revision", id, at: new Date(wallMs).toISOString(), state, source, who, why, reason };
  });
}

/** Adds to each handoff the revision that its new epoch ran. */
export function toPastHandoffs(handoffs: readonly HandoffRecord[], revisions: readonly Revision[]): PastHandoff[] {
  return handoffs.map((handoff) => {
    const revision = revisions.find(({ wallMs }) => wallMs <= Date.parse(handoff.beganAt));
    const ran = handoff.liveMs === undefined ? undefined : revision?.services[handoff.service];
    const digest = ran && getBootstrapDigest(ran);
    const isMatch = digest !== undefined && (handoff.bootstrapDigest ?? digest) === digest;
    return { kind: "handoff", ...handoff, revision: isMatch ? revision?.id : undefined };
  });
}
