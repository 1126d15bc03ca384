/**
 * Decides what `epochd rollback` restores.
 *
 * @module
 */

import { splitFieldPath } from "../../config/file/edits.ts";
import { buildRefusedChangeOutcome, type ChangeRefused } from "../../config/rules/change.ts";
import { diffConfigs } from "../../config/rules/lifecycle.ts";
import type { RollbackServices } from "./ports.ts";
import {
  copyServiceSettings,
  copySettings,
  findUndoTarget,
  listChangedParts,
  type Revision,
  type RevisionContent,
  SERVICE_KEYS,
} from "./revision.ts";

/** A revision's ID, or a binary: a prefix of a stored binary's digest, or `installed`. */
export const TARGET_PATTERN = "^([1-9][0-9]{0,6}|[0-9a-f]{8,64}|installed)$";
export const TARGET_EXPECTED = "an ID from `epochd history`, 8 to 64 hex digits from `epochd binaries`, or installed";

export interface Target {
  readonly kind: "target";
  /** What is to run after the rollback. */
  readonly content: RevisionContent;
  /** The settings that differ in the revision, but keep their current values. */
  readonly kept?: readonly string[];
  /** Absent if only a binary is restored. */
  readonly revision?: Revision;
  /** The only service that is rolled back. */
  readonly service?: string;
}

/**
 * Resolves `--to` and `--service`.
 *
 * @param current The serving bootstraps and binaries, with the running configuration.
 */
export async function chooseTarget(
  { to, service }: { readonly to?: string; readonly service?: string },
  current: RevisionContent,
  revisions: readonly Revision[],
  services: Pick<RollbackServices, "findBinaryByName">,
): Promise<Target | ChangeRefused> {
  const names = Object.keys(current.written.services);
  if (service !== undefined && !names.includes(service)) {
    return buildRefusedChangeOutcome("unknown_service", `no service ${service}, expected one of: ${names.join(", ")}`);
  }
  if (to !== undefined && to.length >= 8) return await chooseBinary(to, service, current, services);
  const revision = to === undefined
    ? findUndoTarget(revisions, current, service)
    : revisions.find(({ id }) => String(id) === to);
  if (revision === undefined) {
    const detail = to === undefined
      ? `there is no earlier revision${service === undefined ? "" : ` of ${service}`} that was not rolled back; ` +
        "see `epochd history`"
      : `revision ${to} is not in the history, expected one of: ${revisions.map(({ id }) => id).join(", ")}`;
    return buildRefusedChangeOutcome("history_unknown", detail);
  }
  const [newest] = revisions;
  // Someone who reacts to the errors of a bad change may not know that it is gone, and would undo a good one.
  if (to === undefined && newest?.source === "probation" && listChangedParts(current, newest).length === 0) {
    const detail = "nothing was changed: the last change has already been rolled back automatically; " +
      `to undo an earlier one too, use --to ${revision.id}`;
    return buildRefusedChangeOutcome("rollback_not_now", detail);
  }
  if (service !== undefined && revision.services[service] === undefined) {
    return buildRefusedChangeOutcome("history_unknown", `service ${service} did not run in revision ${revision.id}`);
  }
  return { kind: "target", ...mergeRevision(current, revision, service), revision, service };
}

function mergeRevision(
  current: RevisionContent,
  revision: Revision,
  service: string | undefined,
): Pick<Target, "content" | "kept"> {
  const services = service === undefined
    ? revision.services
    : { ...current.services, [service]: revision.services[service]! };
  // The pod's other container has its own settings.
  if (isOtherSlot(current, { services })) return { content: { ...current, services } };
  const { document, written } = service === undefined
    ? revision
    : copyServiceSettings(current, revision, service, SERVICE_KEYS);
  return keepUnrestorableSettings(current, { document, written, services });
}

/**
 * Keeps the static settings, which cannot change while epochd runs, and `api.client_roles`, so that no revoked role
 * returns as a side effect. If nothing else differs, they are what the user wants to restore, and are not kept.
 */
function keepUnrestorableSettings(current: RevisionContent, wanted: RevisionContent): Pick<Target, "content" | "kept"> {
  const changes = diffConfigs(current.written, wanted.written).changes
    .filter(({ field, lifecycle }) => lifecycle === "static" || field === "api.client_roles");
  const paths = changes.map(({ field, service }) => splitFieldPath(field, service));
  const content = { ...wanted, ...copySettings(wanted, current, paths) };
  if (changes.length === 0 || listChangedParts(current, content).length === 0) return { content: wanted };
  return { content, kept: changes.map(({ field }) => field) };
}

function isOtherSlot(current: RevisionContent, { services }: Pick<RevisionContent, "services">): boolean {
  return Object.entries(services).some(([name, { slot }]) => {
    const own = current.services[name]?.slot;
    return slot !== undefined && own !== undefined && slot !== own;
  });
}

async function chooseBinary(
  name: string,
  chosenService: string | undefined,
  current: RevisionContent,
  services: Pick<RollbackServices, "findBinaryByName">,
): Promise<Target | ChangeRefused> {
  const names = Object.keys(current.written.services);
  const service = chosenService ?? (names.length === 1 ? names[0] : undefined);
  if (service === undefined) {
    const detail = `a binary belongs to one service, expected --service with one of: ${names.join(", ")}`;
    return buildRefusedChangeOutcome("unknown_service", detail);
  }
  const running = current.services[service];
  if (running === undefined) return refuseAsNotServing(service);
  const binary = await services.findBinaryByName(service, name);
  if ("detail" in binary) {
    return buildRefusedChangeOutcome("history_unknown", binary.detail, { service, refusal: binary.name });
  }
  const content = { ...current, services: { ...current.services, [service]: { ...running, binary } } };
  return { kind: "target", content, service };
}

/** Refuses a rollback because this supervisor has no serving epoch of the service. */
export function refuseAsNotServing(service: string): ChangeRefused {
  const detail = `nothing was changed: service ${service} has no serving epoch here; ` +
    "if another pod or slot is serving, run the command there";
  return buildRefusedChangeOutcome("rollback_not_now", detail, { service });
}
