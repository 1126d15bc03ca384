/**
 * Turns a fleet's status into what users read: the current and the target version, what failed, the commands that
 * resolve it, and a row for each node. The operator's page and `epochd fleet status` only lay it out.
 *
 * @module
 */

import { formatRolloutTargetId } from "./rollout.ts";
import type { FleetStatus, Member, NamedStatus } from "./status.ts";

export type Tone = "good" | "warn" | "bad" | "soft";

/** Text for display. It may come from a pod, so the renderer must escape it. */
export interface Cell {
  readonly text: string;
  readonly tone?: Tone;
  /** Set if the text is a time, in milliseconds since the Unix epoch, so that the renderer can format it. */
  readonly atMs?: number;
}

export interface Remedy {
  readonly purpose: string;
  /** A shell command. */
  readonly command: string;
}

export interface FleetSummary {
  readonly name: string;
  /** Undefined until an operator has reconciled the fleet. */
  readonly phase?: Cell;
  readonly progress: string;
  /** How many nodes are in each state other than `current`. */
  readonly counts: readonly Cell[];
  readonly versions: readonly string[];
  readonly notices: readonly Cell[];
  readonly remedies: readonly Remedy[];
  readonly titles: readonly string[];
  /** One row for each node. Nodes that need attention come first. */
  readonly rows: readonly (readonly Cell[])[];
}

type Status = NamedStatus["status"];
type FailureEntry = NonNullable<FleetStatus["failures"]>[number];

/** The tone of each node state, in display order. */
const STATE_TONES: Readonly<Record<Member["state"], Tone>> = {
  failed: "bad",
  silent: "warn",
  moving: "warn",
  behind: "soft",
  held: "good",
  current: "good",
};
const STATES = Object.keys(STATE_TONES) as Member["state"][];
const PHASE_TONES: Readonly<Record<string, Tone>> = {
  Current: "good",
  Undone: "good",
  Stopped: "bad",
  Unusable: "bad",
};
const SHORT_DIGEST_LENGTH = 12;

/** Summarises a fleet for display. The result does not depend on the time. */
export function summariseFleet(fleet: NamedStatus): FleetSummary {
  const { phase, updated = 0, nodes = 0, members = [] } = fleet.status;
  const failures = fleet.status.failures?.filter(({ active }) => active) ?? [];
  return {
    name: fleet.name,
    phase: phase === undefined ? undefined : { text: phase, tone: PHASE_TONES[phase] ?? "warn" },
    progress: `${updated} of ${nodes} nodes at the target`,
    counts: STATES.filter((state) => state !== "current").flatMap((state) => {
      const count = members.filter((one) => one.state === state).length;
      return count === 0 ? [] : [{ text: `${count} ${state}`, tone: STATE_TONES[state] }];
    }),
    versions: describeVersions(fleet.status),
    notices: listNotices(fleet.status, failures),
    remedies: listRemedies(fleet, failures),
    ...buildTable(fleet.status, failures),
  };
}

function describeVersions({ proven, goal }: Status): readonly string[] {
  if (goal === undefined) return [];
  const describe = (version: Status["goal"]) =>
    (["images", "bootstrap"] as const).flatMap((aspect) => formatRolloutTargetId(aspect, version ?? {}) ?? [])
      .map(describeTarget).join(", ");
  const target = describe(goal);
  if (target === "") return [];
  return [`current: ${describe(proven) || "none has reached all nodes yet"}`, `target:  ${target}`];
}

/** Formats a target id such as `bootstrap:DIGEST` for display. */
function describeTarget(target: string): string {
  const [, aspect, value = ""] = /^([^:]*):?(.*)$/s.exec(target)!;
  return aspect === "images" ? `image ${value}` : `${aspect} ${value.slice(0, SHORT_DIGEST_LENGTH)}`;
}

function listNotices({ conditions = [] }: Status, failures: readonly FailureEntry[]): readonly Cell[] {
  const failed = failures.map(({ node, pod, target, reason, message }): Cell => ({
    text: `${describeTarget(target)} failed on ${node} (${pod}): ${reason}: ${message}`,
    tone: "bad",
  }));
  const messages = conditions.filter(({ type, status }) => type !== "Ready" && status === "True")
    .map(({ message }) => message)
    .filter((message) => !failures.some(({ node, pod }) => message.includes(`${node} (${pod})`)));
  return [...failed, ...[...new Set(messages)].map((text): Cell => ({ text, tone: "warn" }))];
}

function listRemedies(fleet: NamedStatus, failures: readonly FailureEntry[]): readonly Remedy[] {
  const { name, namespace, workload, release, status: { phase, proven = {}, bootstrapConfigMap } } = fleet;
  const remedy = (purpose: string, ...words: string[]): Remedy => ({
    purpose,
    command: [...words, ...(namespace === undefined ? [] : ["-n", namespace])].map(quoteForShell).join(" "),
  });
  const resume = (purpose: string) => remedy(purpose, "epochd", "fleet", "resume", name);
  const failure = failures.at(-1);
  if (failure === undefined) return phase === "Paused" || phase === "Aborted" ? [resume("To continue")] : [];
  const { target, pod, reason } = failure;
  const inspect = remedy("To find the cause", "kubectl", "logs", pod, "--all-containers");
  if ((["images", "bootstrap"] as const).some((aspect) => formatRolloutTargetId(aspect, proven) === target)) {
    // All nodes have had this version, so the fault is in the pod and there is nothing to roll back.
    return [inspect, remedy("To replace the pod, which interrupts its traffic", "kubectl", "delete", "pod", pod)];
  }
  const remedies: Remedy[] = [];
  if (release !== undefined) {
    remedies.push(remedy("To roll back, if Helm applied the change", "helm", "rollback", release));
  }
  const rollBack = release === undefined ? "To roll back" : "To roll back without Helm";
  if (target.startsWith("bootstrap:") && bootstrapConfigMap !== undefined) {
    const purpose = proven.bootstrap === undefined
      ? "To fix the bootstrap"
      : `${rollBack}, restore bootstrap ${proven.bootstrap.slice(0, SHORT_DIGEST_LENGTH)}`;
    remedies.push(remedy(purpose, "kubectl", "edit", "configmap", bootstrapConfigMap));
  } else if (target.startsWith("images:") && workload !== undefined && proven.images !== undefined) {
    const { a, b } = proven.images;
    remedies.push(remedy(rollBack, "kubectl", "set", "image", workload, `envoy-a=${a}`, `envoy-b=${b}`));
  } else if (target.startsWith("template:") && workload !== undefined) {
    remedies.push(remedy(rollBack, "kubectl", "rollout", "undo", workload));
  }
  // epochd would refuse the same bootstrap again.
  if (reason === "BootstrapRefused") return remedies;
  return [...remedies, ...(reason === "SlotUnable" ? [inspect] : []), resume("To retry the same change")];
}

function quoteForShell(word: string): string {
  return /^[\w@%+=:,./-]+$/.test(word) ? word : `'${word.replaceAll("'", `'\\''`)}'`;
}

function buildTable(
  { goal, members = [] }: Status,
  failures: readonly FailureEntry[],
): Pick<FleetSummary, "titles" | "rows"> {
  const findFailure = ({ pod }: Member) => failures.findLast((one) => one.pod === pod);
  /** A column that highlights the values that differ from that of most nodes. */
  const compared = (key: "image" | "bootstrap" | "envoy", format = (value: string) => value) => {
    const groups = Map.groupBy(members.flatMap((one) => one[key] ?? []), (value) => value);
    const usual = [...groups].toSorted(([, one], [, other]) => other.length - one.length)[0]?.[0];
    return ({ [key]: value }: Member): Cell =>
      value === undefined ? { text: "-" } : { text: format(value), tone: value === usual ? undefined : "warn" };
  };
  const columns: Record<string, false | ((member: Member) => Cell)> = {
    "node": ({ node }) => ({ text: node }),
    "state": ({ state }) => ({ text: state, tone: STATE_TONES[state] }),
    "Envoy": compared("envoy"),
    "image": members.some(({ image }) => image !== undefined) && compared("image", shortenImage),
    "bootstrap": compared("bootstrap"),
    "target": goal !== undefined && ((member) => describeNodeTarget(member, goal, findFailure(member))),
    "epoch": ({ epoch, drains }) => ({ text: epoch === undefined ? "-" : `${epoch}${drains ? " (drains)" : ""}` }),
    "LIVE since": ({ liveAt }) => liveAt === undefined ? { text: "-" } : { text: liveAt, atMs: Date.parse(liveAt) },
    // On a failed node, a probation that has passed or is running can be that of the version that it returned to.
    "probation": (member) => ({
      text: member.state === "failed"
        ? PROBATION_BY_REASON[findFailure(member)?.reason ?? ""] ?? "-"
        : member.probation ?? "-",
    }),
    "refused": ({ refusals }) => ({ text: String(refusals ?? "-") }),
    "": (member) => ({ text: describeNode(member, findFailure(member)) }),
  };
  const shown = Object.entries(columns).flatMap(([title, toCell]) => toCell ? [{ title, toCell }] : []);
  const rank = ({ state }: Member) => STATES.indexOf(state);
  return {
    titles: shown.map(({ title }) => title),
    rows: members.toSorted((one, other) => rank(one) - rank(other))
      .map((member) => shown.map(({ toCell }) => toCell(member))),
  };
}

const PROBATION_BY_REASON: Readonly<Record<string, string>> = {
  ProbationFailed: "failed",
  ProbationUnknown: "unknown",
};

/** Returns the parts of the target that the node does not serve, or that have failed on it. */
function describeNodeTarget(
  { image, targetImage, bootstrap }: Member,
  goal: NonNullable<Status["goal"]>,
  failure: FailureEntry | undefined,
): Cell {
  const parts = [
    { aspect: "images:", current: image, target: targetImage, format: shortenImage },
    { aspect: "bootstrap:", current: bootstrap, target: goal.bootstrap?.slice(0, SHORT_DIGEST_LENGTH), format: String },
  ].flatMap(({ aspect, current, target, format }) => {
    if (target === undefined) return [];
    if (failure?.target.startsWith(aspect)) return [`${format(target)} (failed)`];
    return current === target ? [] : [format(target)];
  });
  return { text: parts.join(", ") || "same", tone: failure === undefined ? undefined : "bad" };
}

function describeNode({ state, problem }: Member, failure: FailureEntry | undefined): string {
  if (failure === undefined) {
    return problem ?? (state === "held" ? "keeps its version until the rollout continues" : "");
  }
  const cause = `${failure.reason}: ${failure.message}`;
  // The present problem may be why the node cannot roll back.
  return problem === undefined || cause.includes(problem) ? cause : `${cause}; now: ${problem}`;
}

/** Removes an image's registry and path, and shortens its digest. */
function shortenImage(image: string): string {
  return image.slice(image.lastIndexOf("/") + 1).replace(/(@sha256:[0-9a-f]{12})[0-9a-f]+$/, "$1");
}
