/**
 * Parses the input lines of a transcript into core events.
 *
 * @module
 */

import type { ObservedEpoch } from "../../lib/core/model/draining.ts";
import type { AdminAddress, Exit, Plan } from "../../lib/core/model/epoch.ts";
import type { EventData, Inventory, SuccessorCheckResult } from "../../lib/core/model/event.ts";
import type { Stall } from "../../lib/core/model/health.ts";
import { refusal, type RefusalName } from "../../lib/core/model/refusal.ts";
import type { Owner, OwnerSlot, PeerObservation } from "../../lib/core/model/peer_observation.ts";
import type { PodSlot } from "../../lib/core/model/pod_slot.ts";
import type { State } from "../../lib/core/model/state.ts";
import { runningEnvoys } from "../../lib/core/envoys/running.ts";
import type { Subscription } from "../../lib/core/model/xds.ts";
import { DEFAULTS } from "./settings.ts";
import { baselineOf, trafficOf } from "./traffic.ts";
import { type Content, desiredPlan, encodeFlags, toInputs, type WatchedFile } from "../../lib/core/model/inputs.ts";
import type { FilesRead, RequestedChange, SavedPlans } from "../../lib/core/model/desired.ts";

/** Returns the change of a referenced file from one digest to another. `missing` stands for an unusable file. */
export function buildFileChange(path: string, from: string, to: string, jitter = 0): EventData {
  const toContent = (digest: string): Content =>
    digest === "missing" ? { kind: "unusable", problem: `${path} is missing` } : { kind: "usable", digest };
  return { kind: "referenced_file_changed", path, before: toContent(from), content: toContent(to), jitter };
}

/** Returns the plan `BOOTSTRAP[+BINARY]`, as a preflight has passed it. */
export function launchPlanFromName(name: string): Plan {
  const [bootstrap = "", binary = "x0"] = name.split("+");
  return {
    bootstrap,
    binary,
    flags: encodeFlags(DEFAULTS),
    bootstrapPath: `/state/${bootstrap}`,
    binaryPath: "/envoy",
    referencedFiles: "same",
    admin: { kind: "tcp", host: "127.0.0.1", port: 9901 },
    // In a transcript, the bootstrap named "xds" has a control plane, and the one named "lds" has dynamic listeners.
    ...(bootstrap === "traced" ? { buffersTelemetry: true } : {}),
    ...(bootstrap === "lds" ? { hasDynamicListeners: true } : {}),
  };
}

/** Returns the private admin socket of an epoch. */
export function privateAdminOf(epoch: number): AdminAddress {
  return { kind: "unix", path: `/state/sockets/${epoch}/admin`, epoch };
}

/**
 * Parses one input line of a transcript into an event. The syntax is:
 *
 *     passed ATTEMPT PLAN [cached|unavailable]        refused ATTEMPT NAME      plan_checked PLAN [REFUSAL]
 *     spawned ATTEMPT                     spawn_failed ATTEMPT
 *     exit ATTEMPT CODE|SIGNAL|unknown            repaired ATTEMPT clean|cleared|failed
 *     identity ATTEMPT EPOCH STATE [asked MS ago]
 *     checked ATTEMPT complete|unknown|unresponsive | checked ATTEMPT lacks LISTENER...
 *     kept EPOCH|none                     the epoch whose static listen sockets are kept
 *     silent ATTEMPT refused|timeout [asked MS ago]
 *     inventory ATTEMPT none | inventory ATTEMPT LISTENERS CLUSTERS [away|connected] [lds|rds=ACCEPTED/REJECTED|none[:IN_MS/OF_MS]]
 *     connections ATTEMPT none | connections ATTEMPT ACTIVE TOTAL
 *     vitals ATTEMPT listening|nowhere|unknown [STALL FOR_MS]     drained ATTEMPT ok|no
 *     content SUBJECT DIGEST | content SUBJECT unusable PROBLEM...     file PATH [FROM TO | cleared]
 *     sample ATTEMPT none | sample ATTEMPT REQUESTS FAILED [WAITING [asked MS ago]]   totals since the epoch started
 *     polled [busy|OBSERVED...] [short_of_memory]      a poll of the draining epochs; `busy`: each has a connection
 *     terminate EPOCH                     udp_listeners yes|no|unknown
 *     lock ATTEMPT taken|held             published ok|PROBLEM...
 *     peers [epochs=OBSERVED,OBSERVED] [beat=EPOCH [beat_age=MS]] [owner=EPOCH[:ready]] [answers=EPOCH] [xds[=rejected]] [mine] [lock] [succeeded] [stopping] [announced=AGE_MS] [slot=a|b[:traffic]] [to_end]
 *             [rolled_back=DIGEST] [fallback=SNAPSHOT] [hand_back=probation|rollback[:cold]]      in owner.json; to b0
 *     named a|b|none
 *     approve [DIGEST[@MARK]]... | approvals_unusable PROBLEM...      the content of the approval file
 *     saved [approved=BOOTSTRAP] [last_good=PLAN] [rolled_back=DIGEST:USE] [pushed=BINARY[:on_probation]]    the journal
 *     rollback NAME PLAN [cold]           hand_back NAME BOOTSTRAP      `epochd rollback`, here or to the other slot
 *     hup | request NAME [force] [cold] [takeover] [settings] | push NAME BINARY [cold] | config NAME
 *         Each request reads the files as they were last observed, or as in `reads=PLAN`, [asked MS ago].
 *     stop SOURCE | reopen | start | marker ok|PROBLEM...
 *
 * OBSERVED is a running Envoy: `EPOCH[:draining][:foreign][:udp][:orphan][:aborted=PID][:cx=ALL[/BUSY]][:dropped=PACKETS]`. In a
 * `polled` line every epoch without `:accepting` is draining, and one without `cx` has not responded.
 */
export function parseEvent(line: string, nowMs: number, state: State): EventData {
  const [word = "", ...args] = line.split(" ");
  const attempt = Number(args[0]);
  const id = args[0];
  const value = (name: string) => args.find((arg) => arg.startsWith(`${name}=`))?.slice(name.length + 1);
  const files = readFiles(state, value("reads"), parseQueryTimeMs(args, nowMs));
  const options = { force: args.includes("force") || undefined, cold: args.includes("cold") || undefined };
  const request = (change: RequestedChange): EventData => ({
    kind: "request",
    request: { ...change, id, ...options },
    files,
  });
  // A transcript does not name the flags, so a plan has those that are desired.
  const planOf = (name = "") => ({ ...launchPlanFromName(name), flags: desiredPlan(state).flags });
  const rest = (from: number) => args.slice(from).join(" ");
  switch (word) {
    case "start":
      return { kind: "start" };
    case "hup":
      return { kind: "request", request: { kind: "restart", source: "signal" }, files };
    case "request":
      if (args.includes("takeover")) return { kind: "takeover", request: { requests: [id!], ...options }, files };
      return request(
        args.includes("settings") ? { kind: "settings", source: "api", jitter: 0 } : { kind: "restart", source: "api" },
      );
    case "rollback":
      return request({ kind: "rollback", to: toInputs(planOf(args[1])) });
    case "hand_back":
      return request({ kind: "hand_back", bootstrap: args[1]! });
    case "saved":
      return { kind: "saved_plans", ...parseSavedPlans(value) };
    case "approve": {
      const entries = args.map((word) => word.replace("*", "").split("@"))
        .map(([digestPrefix = "", mark]) => ({ digestPrefix, mark }));
      return { kind: "approvals", approvals: { entries } };
    }
    case "approvals_unusable":
      return { kind: "approvals", approvals: { entries: [], problem: rest(0) } };
    case "named":
      return { kind: "slot_named", slot: args[0] === "none" ? undefined : args[0] as PodSlot };
    case "config":
      return request({ kind: "settings", source: "config", jitter: 0.5 });
    case "push":
      return request({ kind: "push", binary: args[1]! });
    case "stop":
      return { kind: "stop", source: rest(0) };
    case "reopen":
      return { kind: "reopen_logs" };
    case "terminate":
      return { kind: "terminate_requested", epoch: Number(args[0]) };
    case "udp_listeners":
      return { kind: "udp_listeners", isPresent: args[0] === "unknown" ? undefined : args[0] === "yes" };
    case "passed":
      return {
        kind: "preflight_passed",
        attempt,
        plan: planOf(args[1]),
        cached: args[2] === "cached",
        unavailable: args[2] === "unavailable" ? "it is gone" : undefined,
      };
    case "refused":
      return { kind: "preflight_refused", attempt, refusal: refusal(args[1] as RefusalName, "for a reason") };
    case "plan_checked": {
      const why = args[1] === undefined ? undefined : refusal(args[1] as RefusalName, "for a reason");
      return { kind: "plan_checked", plan: toInputs(planOf(args[0])), refusal: why };
    }
    case "spawned": {
      const [child] = runningEnvoys(state).find(([envoy]) => envoy.attempt === attempt) ?? [];
      const admin = privateAdminOf(child?.number ?? 0);
      return { kind: "spawned", attempt, pid: 1000 + attempt, admin, publicAdmin: OWNER.admin };
    }
    case "checked":
      return { kind: "successor_checked", attempt, result: parseCheckResult(args.slice(1)) };
    case "kept":
      return { kind: "sockets_kept", epoch: args[0] === "none" ? undefined : Number(args[0]) };
    case "spawn_failed":
      return { kind: "spawn_failed", attempt, refusal: refusal("spawn_failed", "no memory") };
    case "exit":
      return { kind: "child_exited", attempt, exit: parseExit(args[1] ?? "0") };
    case "identity": {
      const identity = {
        epoch: Number(args[1]),
        state: args[2] as "LIVE",
        version: "x/1.40.0/Clean/RELEASE/BoringSSL",
        hotRestartVersion: "11.104",
      };
      return {
        kind: "identity",
        attempt,
        sentAtMs: parseQueryTimeMs(args, nowMs),
        response: { kind: "answered", identity },
      };
    }
    case "silent": {
      const why = args[1] as "refused";
      return {
        kind: "identity",
        attempt,
        sentAtMs: parseQueryTimeMs(args, nowMs),
        response: { kind: "silent", why, detail: why },
      };
    }
    case "inventory":
      return { kind: "inventory", attempt, sentAtMs: nowMs, inventory: parseListenerAndClusterCounts(args) };
    case "connections": {
      const connections = args[1] === "none" ? undefined : { active: Number(args[1]), total: Number(args[2]) };
      return { kind: "connections", attempt, connections };
    }
    case "sample": {
      const traffic = args[1] === "none"
        ? undefined
        : trafficOf({ total: Number(args[1]), failed: Number(args[2]), waiting: Number(args[3] ?? 0) });
      return { kind: "traffic", attempt, sentAtMs: parseQueryTimeMs(args, nowMs), traffic };
    }
    case "vitals":
      return {
        kind: "vitals",
        attempt,
        sentAtMs: parseQueryTimeMs(args, nowMs),
        isListening: args[1] === "unknown" ? undefined : args[1] === "listening",
        stall: args[2] === undefined || args[2] === "asked"
          ? undefined
          : { kind: args[2] as Stall["kind"], forMs: Number(args[3]), detail: args[2] },
      };
    case "drained":
      return { kind: "drain_result", attempt, ok: args[1] === "ok", detail: "connection refused" };
    case "repaired": {
      const kind = args[1] as "clean" | "cleared" | "failed";
      const outcome = kind === "failed" ? { kind, detail: "permission denied" } : { kind };
      return { kind: "segment_repaired", attempt, outcome };
    }
    case "polled": {
      const words = args.filter((one) => one !== "short_of_memory");
      const listed = words[0] === "busy" ? state.draining.map(({ number }) => `${number}:cx=1`) : words;
      const epochs = listed.map((one) => parseObservedEpoch(`${one}:draining`, nowMs, state));
      return { kind: "draining_observed", sentAtMs: nowMs, epochs, isMemoryShort: words.length < args.length };
    }
    case "lock":
      return { kind: "handoff_lock", attempt, taken: args[1] === "taken" };
    case "published":
      return { kind: "published", problem: args[0] === "ok" ? undefined : rest(0) };
    case "peers":
      return { kind: "peers_observed", sentAtMs: nowMs, observation: parsePeerObservation(args, nowMs, state) };
    case "marker":
      return { kind: "marker", problem: args[0] === "ok" ? undefined : rest(0) };
    case "watch":
      return { kind: "watch", subject: args[0] as WatchedFile, mode: args[1] as "polling", why: rest(2) };
    case "file":
      return args[1] === "cleared"
        ? { kind: "referenced_file_cleared", path: args[0]! }
        : buildFileChange(args[0]!, args[1] ?? "old", args[2] ?? "new", 0.5);
    case "content": {
      const content: Content = args[1] === "unusable"
        ? { kind: "unusable", problem: rest(2) }
        : { kind: "usable", digest: args[1] ?? "" };
      return { kind: "content", subject: args[0] as WatchedFile, content, jitter: 0.5 };
    }
    default:
      throw new Error(`unknown transcript input: ${line}`);
  }
}

function readFiles({ observed }: State, planName: string | undefined, atMs: number): FilesRead {
  const plan = planName === undefined ? undefined : launchPlanFromName(planName);
  const read = (name: WatchedFile): Content =>
    plan === undefined
      ? observed[name] ?? { kind: "unusable", problem: "missing" }
      : { kind: "usable", digest: plan[name] };
  return { bootstrap: read("bootstrap"), binary: read("binary"), atMs, referencedFiles: "same" };
}

function parseSavedPlans(value: (name: string) => string | undefined): SavedPlans {
  const [accepted, use = ""] = value("rolled_back")?.split(":") ?? [];
  const [pushed, isOnProbation] = value("pushed")?.split(":") ?? [];
  const why = refusal("probation_failed", "it failed");
  const lastGood = value("last_good");
  return {
    approvedBootstrap: value("approved"),
    lastGood: lastGood === undefined ? undefined : toInputs(launchPlanFromName(lastGood)),
    overrides: {
      bootstrap: accepted === undefined ? undefined : { kind: "rollback", accepted, use, refusal: why },
      binary: pushed === undefined
        ? undefined
        : { kind: "push", accepted: "x0", use: pushed, isOnProbation: !!isOnProbation || undefined },
    },
  };
}

function parseExit(word: string): Exit {
  return /^\d+$/.test(word) ? { code: Number(word) } : { code: word === "SIGKILL" ? 137 : 134, signal: word };
}

function parseCheckResult([word, ...names]: readonly string[]): SuccessorCheckResult {
  if (word === "lacks") return { kind: "incomplete", missing: names.map((name) => `listener ${name}`) };
  if (word === "unknown") return { kind: "unknown", why: "for a reason" };
  return word === "unresponsive" ? { kind: "unresponsive", detail: "timeout" } : { kind: "complete" };
}

function parseQueryTimeMs(args: readonly string[], nowMs: number): number {
  const at = args.indexOf("asked");
  return at < 0 ? nowMs : nowMs - Number(args[at + 1]);
}

function parseListenerAndClusterCounts(args: readonly string[]): Inventory | undefined {
  if (args[1] === "none") return undefined;
  const counts = { listeners: Number(args[1]), clusters: Number(args[2]) };
  const [more, found] = [args.slice(3), args.slice(3).filter((word) => word.includes("="))];
  const connected = more.includes("connected") || more.includes("away")
    ? { controlPlaneConnected: more.includes("connected") }
    : {};
  return { ...counts, ...connected, ...(found.length === 0 ? {} : { subscriptions: found.map(parseXdsSubscription) }) };
}

function parseXdsSubscription(word: string): Subscription {
  const [kind = "", counts = ""] = word.split("=");
  const identity = kind === "lds"
    ? { name: "listener_manager.lds", type: "LDS", resource: "" } as const
    : { name: "http.ingress.rds.routes", type: "RDS", resource: "routes" } as const;
  const [inMs, ofMs] = (counts.split(":")[1] ?? "").split("/").map(Number);
  const givesUp = inMs === undefined || ofMs === undefined ? {} : { givesUp: { inMs, ofMs } };
  const [accepted = 0, rejected = 0] = counts.startsWith("none") ? [] : counts.split("/").map(Number);
  return { ...identity, acceptedAtMs: accepted || undefined, updates: { accepted, rejected, aborted: 1 }, ...givesUp };
}

/** Parses one running Envoy. Who started it, and since when it drains, follow from what the core already knows. */
function parseObservedEpoch(word: string, nowMs: number, state: State): ObservedEpoch {
  const [first, ...flags] = word.split(":");
  const number = Number(first);
  const value = (name: string) => flags.find((flag) => flag.startsWith(`${name}=`))?.slice(name.length + 1);
  const sinceMs = state.draining.find((one) => one.number === number)?.sinceMs ?? nowMs;
  const [connections, busyConnections = connections] = value("cx")?.split("/").map(Number) ?? [];
  return {
    number,
    admin: flags.includes("foreign") ? undefined : privateAdminOf(number),
    drainingForMs: flags.includes("draining") && !flags.includes("accepting") ? nowMs - sinceMs : undefined,
    sharesUdp: flags.includes("udp"),
    isOwn: runningEnvoys(state).some(([envoy]) => envoy.number === number),
    isForeign: flags.includes("foreign"),
    abortedPid: Number(value("aborted")) || undefined,
    usage: connections === undefined || busyConnections === undefined ? undefined : {
      connections,
      busyConnections,
      memoryBytes: 14_000_000,
      droppedUdpPackets: Number(value("dropped") ?? 0),
      hasSupervisor: !flags.includes("orphan") && !flags.includes("foreign"),
    },
  };
}

function parseRollbackFields(value: (name: string) => string | undefined): Partial<OwnerSlot> {
  const digest = value("rolled_back");
  const rolledBack = digest === undefined
    ? undefined
    : { path: DEFAULTS.envoyConfig, digest, refusal: refusal("probation_failed", "it failed") };
  const [source, cold] = value("hand_back")?.split(":") ?? [];
  if (source === undefined) return { lastGood: "b0.yaml", rolledBack, fallback: value("fallback") };
  return {
    handBack: { source: source as "probation", snapshot: "b0.yaml", rolledBack, drained: !!cold || undefined },
  };
}

/** Parses the arguments of a transcript's `peers` line into an observation of the other supervisors on the node. */
function parsePeerObservation(args: readonly string[], nowMs: number, state: State): PeerObservation {
  const value = (name: string) => args.find((arg) => arg.startsWith(`${name}=`))?.slice(name.length + 1);
  const [beat, owner, answers, epochs] = ["beat", "owner", "answers", "epochs"].map(value);
  const rejections = value("xds") === undefined ? [] : [{ subscription: "http.ingress.rds.routes", acceptedAtMs: 1 }];
  const xds = args.some((word) => word.startsWith("xds"))
    ? { rejections, rejectedUpdates: rejections.length }
    : undefined;
  const [epoch, ready] = owner?.split(":") ?? [];
  const [slot, word] = value("slot")?.split(":") ?? [];
  const before = word === "traffic" ? { traffic: baselineOf({ total: 2_000, failed: 0 }, 10_000) } : {};
  const itsSlot = slot &&
    {
      slot: {
        name: slot as PodSlot,
        bootstrap: "b0.yaml",
        ...before,
        ...parseRollbackFields(value),
      },
    };
  return {
    heartbeat: beat === undefined
      ? { kind: "none" }
      : { kind: "beat", epoch: Number(beat), ageMs: Number(value("beat_age") ?? 400) },
    isOwnRecord: args.includes("mine"),
    ...(args.includes("succeeded") ? { hasSucceededUs: true } : {}),
    epochs: epochs?.split(",").map((one) => parseObservedEpoch(one, nowMs, state)) ?? [],
    ...(owner === undefined ? {} : {
      owner: {
        ...OWNER,
        epoch: Number(epoch),
        ready: ready === "ready",
        isStopping: args.includes("stopping"),
        ...itsSlot,
        xds,
      },
      sameBoot: true,
    }),
    ...(answers === undefined
      ? {}
      : { identity: { epoch: Number(answers), state: "LIVE", hotRestartVersion: "11.104", concurrency: 2 } }),
    handoffUnderWay: args.includes("lock"),
    ...(value("announced") === undefined ? {} : { announcementAgeMs: Number(value("announced")) }),
    ...(args.includes("to_end") ? { isStopRequested: true } : {}),
  };
}

const OWNER: Owner = {
  epoch: 0,
  ready: true,
  admin: { kind: "tcp", host: "127.0.0.1", port: 9901 },
  baseId: 7,
  concurrency: 2,
  drainTimeMs: 15_000,
  uid: 0,
  bootId: "boot",
  instance: "other",
  pod: "other-pod",
  version: "1",
  envoyVersion: "x/1.40.0/Clean/RELEASE/BoringSSL",
};
