// Owns: level and text of every fact of the core, one row a kind. Must not: write or filter.

import type { Fact } from "../../core/model/fact.ts";
import { gateRows } from "./gate_rows.ts";
import { peerRows } from "./peer_rows.ts";
import { readyRows } from "./ready_rows.ts";
import type { Rows } from "./row.ts";
import { slotRows } from "./slot_rows.ts";
import { standInRows } from "./stand_in_rows.ts";
import { verdictRows } from "./verdict_rows.ts";
import { plural, shortDigest, showMs } from "../words.ts";
import { envoyVersion, formatExit } from "../../core/model/epoch.ts";

const subjectText = { bootstrap: "bootstrap", binary: "Envoy's executable" } as const;

const deferredText = {
  handoff: "a handoff is under way",
  predecessor_drains: "the predecessor drains",
  hung: "the serving epoch does not answer",
  min_gap: "min_gap is not over",
  jitter: "its random delay runs",
  gate: "the gate of the fleet is asked",
} as const;

const knownText = {
  live_before: "the same plan was LIVE before",
  runs_elsewhere: "another supervisor runs the same",
  checked_before: "Envoy had checked this content before its turn",
} as const;

const withdrawnText = {
  listeners_closed: (epoch: number) =>
    `listeners of epoch ${epoch} are closed, by another program through its admin: connections are refused`,
  listeners_removed: (epoch: number) =>
    `epoch ${epoch} has no listener any more, its control plane removed them: connections are refused`,
  health_failed: (epoch: number) => `health check of epoch ${epoch} was failed, by another program through its admin`,
} as const;

const deathText = {
  exit: "epochd ends",
  restart: "a fresh epoch follows",
  revival: "its predecessor still drains, the same epoch starts again",
  budget_used_up: "the crash budget is used up, epochd ends",
  rollback: "the last good bootstrap and executable follow",
  failover: "the other slot of the pod comes first",
} as const;

export const catalogue: Rows<Fact> = {
  trigger_accepted: {
    level: "info",
    fields: { source: "text", requests: "list" },
    message: (fact) => `accepted a trigger by ${fact.source}`,
  },
  trigger_coalesced: {
    level: "info",
    fields: { source: "text", requests: "list", waiting: "number" },
    message: ({ source, waiting }) =>
      `joined a trigger by ${source} to what waits${waiting === 0 ? "" : ` (${plural(waiting, "request")})`}`,
  },
  trigger_deferred: {
    level: "info",
    fields: { reason: "text", waitMs: "ms" },
    message: (fact) =>
      `trigger waits: ${deferredText[fact.reason]}${fact.waitMs === undefined ? "" : ` (${showMs(fact.waitMs)})`}`,
  },
  trigger_dropped: {
    // An edit that was put back asks for nothing any more.
    level: (fact) => fact.refusal.name === "unchanged" ? "info" : "warn",
    fields: { source: "text", requests: "list", refusal: "refusal" },
    message: (fact) => `dropped a trigger by ${fact.source}: ${fact.refusal.detail}`,
  },
  content_changed: {
    level: "info",
    fields: { subject: "text", digest: "digest" },
    message: (fact) => `${subjectText[fact.subject]} changed to ${shortDigest(fact.digest)}`,
  },
  content_unusable: {
    level: "warn",
    fields: { subject: "text", problem: "text" },
    message: (fact) => `${subjectText[fact.subject]} can't be used: ${fact.problem}`,
  },
  content_back: {
    level: "info",
    fields: { subject: "text", digest: "digest" },
    message: (fact) => `${subjectText[fact.subject]} is what already runs (${shortDigest(fact.digest)})`,
  },
  named_file_changed: {
    level: "info",
    fields: { path: "path" },
    message: (fact) => `${fact.path}, which the bootstrap names, changed`,
  },
  watch_changed: {
    level: (fact) => fact.mode === "events" ? "info" : "warn",
    fields: { subject: "text", mode: "text", why: "text" },
    message: (fact) => {
      const how = fact.mode === "mount" ? "polling, and never sees what replaces it outside" : fact.mode;
      return `watching ${subjectText[fact.subject]} by ${how}: ${fact.why}`;
    },
  },
  start_began: {
    level: "info",
    fields: { epoch: "number", cause: "text" },
    message: (fact) => `starting epoch ${fact.epoch}${fact.cause === "first" ? "" : ` (${fact.cause})`}`,
  },
  handoff_began: {
    level: "info",
    fields: { handoff: "number", from: "number", to: "number", source: "text", requests: "list", slot: "text" },
    message: ({ handoff, from, to, source, slot }) =>
      `handoff ${handoff} began: epoch ${from} to ${to}${slot === undefined ? "" : ` in slot ${slot}`}, by ${source}`,
  },
  preflight_passed: {
    level: "info",
    fields: { cached: "boolean", known: "text", tookMs: "ms", bootstrapDigest: "digest", binaryDigest: "digest" },
    message: (fact) =>
      `preflight passed in ${showMs(fact.tookMs)}${
        fact.known === undefined ? "" : ` (${knownText[fact.known]})`
      }: bootstrap ${shortDigest(fact.bootstrapDigest)}, executable ${shortDigest(fact.binaryDigest)}`,
  },
  preflight_refused: {
    level: "warn",
    fields: { refusal: "refusal", tookMs: "ms" },
    message: (fact) => `preflight refused: ${fact.refusal.detail}`,
  },
  control_plane_awaited: {
    level: "warn",
    fields: { epoch: "number", boundMs: "ms" },
    message: (fact) =>
      `handoff waits up to ${showMs(fact.boundMs)} for the control plane, which epoch ${fact.epoch} has lost`,
  },
  epoch_spawned: {
    level: "info",
    fields: { epoch: "number", attempt: "number", pid: "number" },
    message: (fact) => `epoch ${fact.epoch} has pid ${fact.pid}`,
  },
  epoch_progress: {
    level: "info",
    fields: { epoch: "number", state: "text", tookMs: "ms" },
    message: (fact) => `epoch ${fact.epoch} is ${fact.state} after ${showMs(fact.tookMs)}`,
  },
  epoch_live: {
    level: "info",
    fields: { epoch: "number", pid: "number", version: "text", tookMs: "ms" },
    message: (fact) =>
      `epoch ${fact.epoch} is LIVE after ${showMs(fact.tookMs)} (pid ${fact.pid}, Envoy ${envoyVersion(fact.version)})`,
  },
  epoch_exited: {
    // Envoy that was asked to end exits with 0; one that was not is told by newest_died as well.
    level: ({ role, exit }) => role === "child" ? "warn" : role === "newest" && exit.code !== 0 ? "error" : "info",
    fields: { epoch: "number", attempt: "number", pid: "number", exit: "exit", role: "text", livedMs: "ms" },
    message: (fact) =>
      `epoch ${fact.epoch} (${fact.role}) has ended after ${showMs(fact.livedMs)}: ${formatExit(fact.exit)}`,
  },
  epoch_ending: {
    level: ({ role, signal }) => role === "newest" && signal === "SIGTERM" ? "info" : "warn",
    fields: { epoch: "number", pid: "number", signal: "text", role: "text" },
    message: (fact) => `sent ${fact.signal} to epoch ${fact.epoch} (${fact.role})`,
  },
  drained_restart: {
    level: "warn",
    fields: { handoff: "number", epoch: "number", connections: "number", boundMs: "ms", requests: "list" },
    message: (fact) => {
      const held = fact.connections === undefined ? "its connections" : plural(fact.connections, "connection");
      const when = `after a drain of up to ${showMs(fact.boundMs)}`;
      return `handoff ${fact.handoff} is a drained restart: epoch ${fact.epoch} ends ${when} with what is left of ${held}`;
    },
  },
  handoff_live: {
    level: "info",
    fields: {
      handoff: "number",
      from: "number",
      to: "number",
      requests: "list",
      tookMs: "ms",
      drainedFirst: "boolean",
      verdictInMs: "ms",
    },
    message: (fact) => {
      const what = fact.drainedFirst ? `epoch ${fact.from} has ended before it` : `epoch ${fact.from} drains`;
      return `handoff ${fact.handoff}: epoch ${fact.to} serves after ${showMs(fact.tookMs)}, ${what}`;
    },
  },
  handoff_done: {
    level: "info",
    fields: { handoff: "number", from: "number", to: "number", requests: "list", drainedMs: "ms" },
    message: (fact) =>
      `handoff ${fact.handoff} is done: epoch ${fact.from} has ended after a drain of ${showMs(fact.drainedMs)}`,
  },
  handoff_failed: {
    level: "error",
    fields: { handoff: "number", from: "number", to: "number", requests: "list", refusal: "refusal", tookMs: "ms" },
    message: (fact) => `handoff ${fact.handoff} to epoch ${fact.to} failed: ${fact.refusal.detail}`,
  },
  successor_has_fewer: {
    level: "warn",
    fields: { epoch: "number", listeners: "pair", clusters: "pair", lacks: "list" },
    message: (fact) => {
      const counts = `listeners ${fact.listeners.join(" to ")}, clusters ${fact.clusters.join(" to ")}`;
      const lacks = fact.lacks.length === 0 ? "" : `, no answer yet to ${fact.lacks.join(", ")}`;
      return `epoch ${fact.epoch} has fewer than its predecessor: ${counts}${lacks}`;
    },
  },
  ...verdictRows,
  segment_repaired: {
    level: (fact) => fact.cleared ? "warn" : "debug",
    fields: { cleared: "boolean" },
    message: (fact) => fact.cleared ? "cleared INITIALIZING in the shared segment" : "the shared segment is clean",
  },
  segment_repair_failed: {
    level: "error",
    fields: { detail: "text" },
    message: (fact) => `the shared segment could not be repaired: ${fact.detail}`,
  },
  admin_lost: {
    level: "warn",
    fields: { epoch: "number", policy: "text" },
    message: (fact) =>
      fact.policy === "keep"
        ? `epoch ${fact.epoch} serves on without its admin`
        : `epoch ${fact.epoch} serves on without its admin, a new epoch of its plan follows`,
  },
  epoch_withdrawn: {
    level: "error",
    fields: { epoch: "number", why: "text" },
    message: (fact) => withdrawnText[fact.why](fact.epoch),
  },
  listeners_awaited: {
    level: "warn",
    fields: { epoch: "number" },
    message: (fact) =>
      `epoch ${fact.epoch} is LIVE without a listener: not ready until its control plane sends one, or says that there is none`,
  },
  update_rejected: {
    level: "warn",
    fields: { epoch: "number", subscriptions: "list" },
    message: (fact) =>
      `epoch ${fact.epoch} rejected the last update of ${
        fact.subscriptions.join(", ")
      } and serves with the one before; handoffs are refused until it takes one`,
  },
  update_accepted: {
    level: "info",
    fields: { epoch: "number" },
    message: (fact) => `epoch ${fact.epoch} has taken an update of what it had rejected`,
  },
  epoch_restored: {
    level: "info",
    fields: { epoch: "number" },
    message: (fact) => `epoch ${fact.epoch} takes connections again`,
  },
  admin_back: {
    level: "info",
    fields: { epoch: "number", silentMs: "ms" },
    message: (fact) => `admin of epoch ${fact.epoch} answers again after ${showMs(fact.silentMs)}`,
  },
  epoch_hung: {
    level: "error",
    fields: { epoch: "number", silentMs: "ms", policy: "text", detail: "text" },
    message: (fact) =>
      `epoch ${fact.epoch} has been silent for ${showMs(fact.silentMs)}, on_hang is ${fact.policy}: ${fact.detail}`,
  },
  predecessor_overdue: {
    level: "warn",
    fields: { epoch: "number", boundMs: "ms" },
    message: (fact) => `epoch ${fact.epoch} should have ended after ${showMs(fact.boundMs)} and has not`,
  },
  ...gateRows,
  ...standInRows,
  ...slotRows,
  third_generation: {
    level: "warn",
    fields: { ends: "number", successor: "number" },
    message: (fact) => `epoch ${fact.successor} ends epoch ${fact.ends} at once, with the connections it still holds`,
  },
  newest_died: {
    level: "error",
    fields: { epoch: "number", exit: "exit", answer: "text" },
    message: (fact) => `newest epoch ${fact.epoch} died (${formatExit(fact.exit)}): ${deathText[fact.answer]}`,
  },
  service_gap: {
    level: "error",
    fields: { epoch: "number", refusedMs: "ms" },
    message: (fact) => `connections were refused for ${showMs(fact.refusedMs)} until epoch ${fact.epoch} served`,
  },
  restart_paused: {
    level: "warn",
    fields: { waitMs: "ms", used: "number", budget: "number" },
    message: (fact) => `next start in ${showMs(fact.waitMs)}, restart ${fact.used} of ${fact.budget}`,
  },
  retry_planned: {
    level: "info",
    fields: { waitMs: "ms", tries: "number", limit: "number" },
    message: (fact) =>
      fact.tries === 0
        ? `next try in ${showMs(fact.waitMs)}: an absent control plane or a full disk is retried without a limit`
        : `next try in ${showMs(fact.waitMs)}, ${fact.tries} of ${fact.limit}`,
  },
  stop_asked: {
    level: "info",
    fields: { source: "text", times: "number" },
    message: (fact) => `asked to stop by ${fact.source}${fact.times > 1 ? ` (${fact.times} times)` : ""}`,
  },
  drain_began: {
    level: "info",
    fields: { epoch: "number", boundMs: "ms", form: "text" },
    message: (fact) => `draining epoch ${fact.epoch} for up to ${showMs(fact.boundMs)} (${fact.form})`,
  },
  drain_unanswered: {
    level: "warn",
    fields: { epoch: "number", detail: "text" },
    message: (fact) => `epoch ${fact.epoch} did not take the request to drain: ${fact.detail}`,
  },
  drain_ended: {
    level: "info",
    fields: { epoch: "number", connections: "number", why: "text" },
    message: (fact) =>
      `drain of epoch ${fact.epoch} ended (${fact.why}) with ${
        fact.connections === undefined ? "an unknown number of connections" : plural(fact.connections, "connection")
      }`,
  },
  ...readyRows,
  binary_not_kept: {
    level: "warn",
    fields: { problem: "text" },
    message: (fact) => `could not keep the running executable for a rollback: ${fact.problem}`,
  },
  ...peerRows,
  logs_reopened: {
    level: "info",
    fields: { epochs: "list" },
    message: (fact) => `asked epoch ${fact.epochs.join(", ")} to reopen its logs`,
  },
  late_answer: {
    level: "debug",
    fields: { of: "text", attempt: "number" },
    message: (fact) => `ignored a late answer (${fact.of}) of attempt ${fact.attempt}`,
  },
  ended: {
    level: (fact) => fact.exitCode === 0 ? "info" : "error",
    fields: { exitCode: "number", reason: "text" },
    message: (fact) => `service ended with exit code ${fact.exitCode}: ${fact.reason}`,
  },
};
