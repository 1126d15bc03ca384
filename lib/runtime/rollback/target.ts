/**
 * Decides what `epochd rollback` restores.
 *
 * @module
 */

import { buildRefusedChangeOutcome, type ChangeRefused } from "../../config/rules/change.ts";
import { findUndoTarget, isSameServiceRevision, type Revision, type RevisionContent } from "./revision.ts";
import type { RollbackServices } from "./ports.ts";

/** A revision's ID, or a binary: a prefix of a stored binary's digest, or `installed`. */
export const TARGET_PATTERN = "^([1-9][0-9]{0,6}|[0-9a-f]{8,64}|installed)$";
export const TARGET_EXPECTED = "an ID from `epochd history`, 8 to 64 hex digits from `epochd binaries`, or installed";

/** The plans of some services. */
export type Plans = RevisionContent["services"];

export interface Target {
  readonly kind: "target";
  /** What these services are to run. The others are left alone. */
  readonly plans: Plans;
  /** Absent if only a binary is restored. */
  readonly revision?: Revision;
}

/**
 * Resolves `--to` for the services in `running`.
 *
 * @param changing The services that are applying a change. That is the last change, so by default it is cancelled.
 */
export async function chooseTarget(
  to: string | undefined,
  running: Plans,
  changing: readonly string[],
  revisions: readonly Revision[],
  services: Pick<RollbackServices, "findBinaryByName">,
): Promise<Target | ChangeRefused> {
  if (to !== undefined && to.length >= 8) return await chooseBinary(to, running, services);
  const pick = (plans: Plans, isPicked: (name: string) => boolean) =>
    Object.fromEntries(Object.entries(plans).filter(([name]) => name in running && isPicked(name)));
  if (to === undefined && changing.length > 0) {
    return { kind: "target", plans: pick(running, (name) => changing.includes(name)), revision: revisions[0] };
  }
  const revision = to === undefined ? findLastChange(running, revisions) : findById(to, revisions);
  if (revision.kind === "refused") return revision;
  const { services: plans, id } = revision;
  const chosen = pick(plans, (name) => to !== undefined || !isSameServiceRevision(plans[name], running[name]));
  if (Object.keys(chosen).length > 0) return { kind: "target", plans: chosen, revision };
  const detail = `service ${Object.keys(running).join(", ")} did not run in revision ${id}`;
  return buildRefusedChangeOutcome("history_unknown", detail);
}

function findLastChange(running: Plans, revisions: readonly Revision[]): Revision | ChangeRefused {
  const target = findUndoTarget(revisions, running);
  if (target === undefined) {
    const detail =
      `there is no earlier revision of ${Object.keys(running).join(", ")} with another bootstrap, binary ` +
      "or flags that was not rolled back; see `epochd history`";
    return buildRefusedChangeOutcome("history_unknown", detail);
  }
  const isRunning = ({ services }: Revision) =>
    Object.entries(running).every(([name, plan]) => isSameServiceRevision(services[name], plan));
  // Someone who reacts to the errors of a bad change may not know that it is gone, and would undo a good one.
  if (revisions[revisions.findIndex((one) => !isRunning(one)) - 1]?.source !== "probation") return target;
  const detail = "nothing was changed: the last change has already been rolled back automatically; " +
    `to undo an earlier one too, use --to ${target.id}`;
  return buildRefusedChangeOutcome("rollback_not_now", detail);
}

function findById(to: string, revisions: readonly Revision[]): Revision | ChangeRefused {
  const detail = `revision ${to} is not in the history, expected one of: ${revisions.map(({ id }) => id).join(", ")}`;
  return revisions.find(({ id }) => String(id) === to) ?? buildRefusedChangeOutcome("history_unknown", detail);
}

async function chooseBinary(
  name: string,
  running: Plans,
  services: Pick<RollbackServices, "findBinaryByName">,
): Promise<Target | ChangeRefused> {
  const names = Object.keys(running);
  if (names.length !== 1) {
    const detail = `a binary belongs to one service, expected --service with one of: ${names.join(", ")}`;
    return buildRefusedChangeOutcome("unknown_service", detail);
  }
  const service = names[0]!;
  const binary = await services.findBinaryByName(service, name);
  if ("detail" in binary) {
    return buildRefusedChangeOutcome("history_unknown", binary.detail, { service, refusal: binary.name });
  }
  return { kind: "target", plans: { [service]: { ...running[service]!, binary } } };
}
