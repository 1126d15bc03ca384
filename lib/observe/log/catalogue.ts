/**
 * Log level, fields and message for each event (fact) that a service's state machine emits.
 * docs/reference/log-events.md has a section for each.
 *
 * @module
 */

import type { Fact } from "../../core/model/fact.ts";
import type { LogDefinitions } from "./log_definition.ts";
import { formatCount, formatDuration, HOW_TO_FORCE, HOW_TO_REAPPLY, HOW_TO_ROLL_BACK, shortDigest } from "../format.ts";
import { extractEnvoyReleaseNumber, formatExit } from "../../core/model/epoch.ts";
import { ROLLED_BACK_ON_REQUEST } from "../../core/desired/requests.ts";

const subjectText = { bootstrap: "bootstrap", binary: "Envoy binary" } as const;

const deferredText = {
  handoff: "another handoff is in progress",
  predecessor_drains: "no more epochs can drain until the oldest has had its drain_time",
  admin_silent: "the admin of the serving epoch does not respond",
  jitter: "waiting for the random jitter delay",
} as const;

const knownText = {
  live_before: "cached, this binary and configuration were LIVE before",
  runs_elsewhere: "cached, another supervisor runs this binary and configuration",
  checked_before: "cached, validated while the change was queued",
} as const;

const withdrawnText = {
  listeners_closed: (epoch: number) =>
    `another program closed the listeners of epoch ${epoch} through the admin interface; new connections are refused`,
  listeners_removed: (epoch: number) =>
    `the control plane removed all listeners of epoch ${epoch}; new connections are refused`,
  socket_file_lost: (epoch: number, path = "") =>
    `the socket file ${path} no longer leads to epoch ${epoch}; \`epochd restart\` binds it again, unless another process listens there`,
  health_failed: (epoch: number) =>
    `another program failed the health check of epoch ${epoch} through the admin interface; the service is not ready`,
} as const;

const recoveryText = {
  exit: "epochd is exiting",
  restart: "starting a new Envoy",
  revival: "starting a new Envoy in its place; older epochs keep draining",
  budget_used_up: "crash_budget is exhausted, so epochd is exiting",
  rollback: "rolling back to the last good bootstrap and binary",
  failover: "failing over to the pod's standby container",
} as const;

const supersededText = {
  wait: "this supervisor is idle until it is stopped",
  exit: "this supervisor is exiting",
  stand_by: "this container is now on standby",
} as const;

const cutText = {
  deadline: "parent_shutdown_time has passed",
  limit: "no more epochs may drain (max_draining_epochs)",
  memory: "the next epoch needs its memory",
  request: "an operator requested it",
  stop: "the service is stopping or restarting",
  abort: "its handoff was aborted and drain_time has passed",
  udp: "its successor now reads their UDP sockets",
} as const;

const sourceText = {
  signal: "SIGHUP",
  bootstrap: "bootstrap changed",
  binary: "Envoy binary changed",
  files: "a file referenced by the bootstrap changed",
  config: "epochd.yaml changed",
  api: "API request",
  push: "Envoy binary pushed",
  recovery: "no epoch reads the UDP sockets",
  rollback: "rollback on request",
  retry: "retry",
  slot: "switch of the pod's serving container",
  probation: "rollback after a failed probation",
} as const;

const roleText = { child: "starting", newest: "serving", predecessor: "draining", aborted: "aborted" } as const;

const startCauseText = {
  first: "",
  crash: " after a crash",
  revival: " again after a crash, while its predecessor is still draining",
  join: " to take over from another supervisor's Envoy",
  cold: " for a cold restart",
} as const;

const drainFormText = {
  fail_health: "failing its health check",
  listeners: "closing its listeners gracefully",
} as const;

const drainEndText = { quiet: "idle", time_over: "drain_time elapsed", second_signal: "second stop request" } as const;

const foundByText = { admin: "admin interface", beat: "heartbeat file", sockets: "hot restart sockets" } as const;

export const catalogue: LogDefinitions<Fact> = {
  trigger_accepted: {
    level: "info",
    fields: { source: "text", requests: "list" },
    message: (fact) => `hot restart requested (${sourceText[fact.source]})`,
  },
  trigger_coalesced: {
    level: "info",
    fields: { source: "text", requests: "list", waiting: "number", handoff: "number" },
    message: ({ source, waiting, handoff }) =>
      `hot restart request (${sourceText[source]}) merged with ` +
      (handoff === undefined ? "the one already queued" : `handoff ${handoff}, which applies the same files`) +
      (waiting === 0 ? "" : ` (${formatCount(waiting, "API request")} waiting)`),
  },
  trigger_deferred: {
    level: "info",
    fields: { reason: "text", waitMs: "ms", cuts: "text" },
    message: (fact) =>
      `hot restart delayed${fact.waitMs === undefined ? "" : ` by ${formatDuration(fact.waitMs)}`}: ${
        deferredText[fact.reason]
      }${fact.cuts === undefined ? "" : `; it will then cut ${fact.cuts}`}`,
  },
  last_good_started: {
    level: "error",
    fields: { refusal: "refusal" },
    message: ({ refusal }) => `the desired plan does not start, so the last good one starts instead: ${refusal.detail}`,
  },
  content_unavailable: {
    level: "warn",
    fields: { problem: "text" },
    message: ({ problem }) => `using the files as they are now: ${problem}`,
  },
  push_undone: {
    level: "warn",
    fields: { binaryDigest: "digest" },
    message: ({ binaryDigest }) =>
      `the pushed binary ${shortDigest(binaryDigest)} is undone: epochd exited before its probation was over`,
  },
  request_fulfilled: {
    level: "info",
    fields: { requests: "list", epoch: "number" },
    message: ({ epoch }) => `the rollback needs no hot restart: epoch ${epoch} already runs its plan`,
  },
  trigger_dropped: {
    // The refusal `unchanged` means that an edit was reverted before its handoff began, which is harmless.
    level: (fact) => fact.refusal.name === "unchanged" ? "info" : "warn",
    fields: { source: "text", requests: "list", refusal: "refusal" },
    message: (fact) => `hot restart request (${sourceText[fact.source]}) dropped: ${fact.refusal.detail}`,
  },
  rolled_back_file_ignored: {
    level: "warn",
    fields: { path: "path", requests: "list" },
    message: ({ path }) => `${path} was rolled back, so it is not applied; ${HOW_TO_REAPPLY}`,
  },
  content_changed: {
    level: "info",
    fields: { subject: "text", digest: "digest" },
    message: (fact) => `${subjectText[fact.subject]} changed, new digest is ${shortDigest(fact.digest)}`,
  },
  content_unusable: {
    level: "warn",
    fields: { subject: "text", problem: "text" },
    message: (fact) =>
      `the watched ${subjectText[fact.subject]} is unusable, so hot restarts will be refused: ${fact.problem}`,
  },
  content_restored: {
    level: "info",
    fields: { subject: "text", digest: "digest" },
    message: (fact) =>
      `${subjectText[fact.subject]} matches the running one again (${
        shortDigest(fact.digest)
      }); no hot restart is needed`,
  },
  referenced_file_changed: {
    level: (fact) => fact.isWatched && fact.problem === undefined ? "info" : "warn",
    fields: { path: "path", isWatched: "boolean", problem: "text" },
    message: ({ path, isWatched, problem }) =>
      problem !== undefined
        ? `a file that the bootstrap references is unusable: ${problem}`
        : `${path}, which the bootstrap references, has changed${
          isWatched ? "" : "; watch_files is off, so it takes effect with the next epoch"
        }`,
  },
  watch_changed: {
    level: (fact) => fact.mode === "events" ? "info" : "warn",
    fields: { subject: "text", mode: "text", why: "text" },
    message: (fact) => {
      const how = fact.mode === "mount"
        ? "polling (replacing the file outside its bind mount will not be detected)"
        : fact.mode === "events"
        ? "inotify"
        : "polling";
      return `watching the ${subjectText[fact.subject]} by ${how}: ${fact.why}`;
    },
  },
  start_began: {
    level: "info",
    fields: { epoch: "number", cause: "text" },
    message: (fact) => `starting epoch ${fact.epoch}${startCauseText[fact.cause]}`,
  },
  handoff_began: {
    level: "info",
    fields: {
      handoff: "number",
      from: "number",
      to: "number",
      source: "text",
      requests: "list",
      slot: "text",
      why: "text",
      cuts: "text",
    },
    message: ({ handoff, from, to, source, slot, cuts }) =>
      `handoff ${handoff} started: epoch ${from} to ${to}${slot === undefined ? "" : ` in slot ${slot}`} (${
        sourceText[source]
      })${cuts === undefined ? "" : `; it will cut ${cuts}`}`,
  },
  preflight_passed: {
    level: "info",
    fields: {
      cached: "boolean",
      known: "text",
      filesUnchecked: "text",
      tookMs: "ms",
      bootstrapDigest: "digest",
      binaryDigest: "digest",
    },
    message: (fact) =>
      `preflight passed in ${formatDuration(fact.tookMs)}${
        fact.known === undefined ? "" : ` (${knownText[fact.known]})`
      }: bootstrap ${shortDigest(fact.bootstrapDigest)}, binary ${shortDigest(fact.binaryDigest)}${
        fact.filesUnchecked === undefined ? "" : `; file-based xDS was not fully checked: ${fact.filesUnchecked}`
      }`,
  },
  preflight_refused: {
    level: "warn",
    fields: { refusal: "refusal", tookMs: "ms" },
    message: (fact) => `preflight failed, so no new Envoy was started: ${fact.refusal.detail}`,
  },
  control_plane_awaited: {
    level: "warn",
    fields: { epoch: "number", timeoutMs: "ms" },
    message: (fact) =>
      `epoch ${fact.epoch} is disconnected from its control plane; delaying the handoff for up to ${
        formatDuration(fact.timeoutMs)
      }`,
  },
  join_deferred: {
    level: "warn",
    fields: { refusal: "refusal", timeoutMs: "ms" },
    message: (fact) =>
      `delaying the takeover from another supervisor for up to ${
        formatDuration(fact.timeoutMs)
      }: ${fact.refusal.detail}`,
  },
  epoch_spawned: {
    level: "info",
    fields: { epoch: "number", attempt: "number", pid: "number" },
    message: (fact) => `epoch ${fact.epoch} started with pid ${fact.pid}`,
  },
  epoch_progress: {
    level: "info",
    fields: { epoch: "number", state: "text", tookMs: "ms" },
    message: (fact) => `epoch ${fact.epoch} is ${fact.state} after ${formatDuration(fact.tookMs)}`,
  },
  epoch_live: {
    level: "info",
    fields: { epoch: "number", pid: "number", version: "text", tookMs: "ms" },
    message: (fact) =>
      `epoch ${fact.epoch} is LIVE after ${formatDuration(fact.tookMs)} (pid ${fact.pid}, Envoy ${
        extractEnvoyReleaseNumber(fact.version)
      })`,
  },
  epoch_exited: {
    // Envoy exits with 0 when epochd terminates it. An unexpected exit with 0 is reported as an error by `serving_epoch_died`.
    level: ({ role, exit }) => role === "child" ? "warn" : role === "newest" && exit.code !== 0 ? "error" : "info",
    fields: { epoch: "number", attempt: "number", pid: "number", exit: "exit", role: "text", livedMs: "ms" },
    message: (fact) =>
      `epoch ${fact.epoch} (${roleText[fact.role]}) exited after ${formatDuration(fact.livedMs)}: ${
        formatExit(fact.exit)
      }`,
  },
  epoch_ending: {
    level: ({ role, signal }) => role === "newest" && signal === "SIGTERM" ? "info" : "warn",
    fields: { epoch: "number", pid: "number", signal: "text", role: "text" },
    message: (fact) => `sent ${fact.signal} to epoch ${fact.epoch} (${roleText[fact.role]})`,
  },
  cold_restart: {
    level: "warn",
    fields: { handoff: "number", epoch: "number", connections: "number", timeoutMs: "ms", requests: "list" },
    message: (fact) => {
      const held = fact.connections === undefined ? "connections" : formatCount(fact.connections, "connection");
      const when = `for up to ${formatDuration(fact.timeoutMs)}`;
      return `handoff ${fact.handoff} is a cold restart: epoch ${fact.epoch} drains its ${held} ${when}, ` +
        "then any still open are closed and a new Envoy starts";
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
      isCold: "boolean",
      probationMs: "ms",
      cuts: "text",
    },
    message: (fact) => {
      const what = fact.isCold ? `epoch ${fact.from} has already exited` : `epoch ${fact.from} is draining`;
      return `handoff ${fact.handoff}: epoch ${fact.to} is serving after ${formatDuration(fact.tookMs)}, ${what}`;
    },
  },
  handoff_done: {
    level: "info",
    fields: { handoff: "number", from: "number", to: "number", requests: "list", drainedMs: "ms" },
    message: (fact) =>
      `handoff ${fact.handoff} completed: epoch ${fact.from} exited after draining for ${
        formatDuration(fact.drainedMs)
      }`,
  },
  handoff_failed: {
    level: "error",
    fields: { handoff: "number", from: "number", to: "number", requests: "list", refusal: "refusal", tookMs: "ms" },
    message: (fact) => `handoff ${fact.handoff} to epoch ${fact.to} failed: ${fact.refusal.detail}`,
  },
  successor_incomplete: {
    level: ({ isAborted }) => isAborted ? "error" : "warn",
    fields: { epoch: "number", missing: "list", isAborted: "boolean" },
    message: ({ epoch, missing, isAborted }) =>
      `epoch ${epoch} lacks what its predecessor has: ${missing.join(", ")}; ${
        isAborted ? "aborting the handoff" : "committing the handoff anyway"
      }`,
  },
  admin_state_carried: {
    level: ({ lost, unknown }) => lost.length + unknown.length > 0 ? "warn" : "info",
    fields: { epoch: "number", carried: "list", lost: "list", unknown: "list" },
    message: ({ epoch, carried, lost, unknown }) =>
      `state set through the predecessor's admin, in epoch ${epoch}: ` + [
        carried.length > 0 && `kept ${carried.join(", ")}`,
        lost.length > 0 && `lost ${lost.join(", ")} (runtime keys need an admin_layer in layered_runtime)`,
        unknown.length > 0 && `could not read whether ${unknown.join(" or ")} was used`,
      ].filter(Boolean).join("; "),
  },
  successor_unchecked: {
    level: "warn",
    fields: { epoch: "number", why: "text" },
    message: ({ epoch, why }) => `epoch ${epoch} takes over without a full comparison with its predecessor: ${why}`,
  },
  probation_repeated: {
    level: "info",
    fields: { epoch: "number", probationMs: "ms" },
    message: ({ epoch, probationMs }) =>
      `epoch ${epoch} is on probation again for ${formatDuration(probationMs)}, because its approval has a new mark`,
  },
  probation_ended: {
    level: ({ outcome, isCutShort }) =>
      outcome === "failed" ? "error" : outcome === "unknown" && !isCutShort ? "warn" : "info",
    fields: {
      epoch: "number",
      handoff: "number",
      requests: "list",
      outcome: "text",
      why: "text",
      isCutShort: "boolean",
      isRolledBack: "boolean",
    },
    message: ({ epoch, outcome, why, isCutShort, isRolledBack }) => {
      if (isCutShort) return `the probation of epoch ${epoch} ended early: ${why}`;
      if (outcome === "unknown") return `the result of the probation of epoch ${epoch} is unknown: ${why}`;
      const isServing = outcome === "failed" && why !== ROLLED_BACK_ON_REQUEST.detail;
      const next = isRolledBack
        ? `; rolling back. To keep it, ${HOW_TO_FORCE}`
        : isServing
        ? `; ${HOW_TO_ROLL_BACK}`
        : "";
      return `epoch ${epoch} ${outcome} its probation: ${why}${next}`;
    },
  },
  segment_repaired: {
    level: (fact) => fact.cleared ? "warn" : "debug",
    fields: { cleared: "boolean" },
    message: (fact) =>
      fact.cleared
        ? "cleared the INITIALIZING flag that a failed Envoy left in shared memory, so the next hot restart can proceed"
        : "checked Envoy's shared memory: the INITIALIZING flag is not set",
  },
  segment_repair_failed: {
    level: "error",
    fields: { detail: "text" },
    message: (fact) =>
      `cannot clear the INITIALIZING flag in Envoy's shared memory, so the next hot restart may fail: ${fact.detail}`,
  },
  epoch_withdrawn: {
    level: "error",
    fields: { epoch: "number", why: "text", path: "path" },
    message: (fact) => withdrawnText[fact.why](fact.epoch, fact.path),
  },
  listeners_awaited: {
    level: "warn",
    fields: { epoch: "number" },
    message: (fact) =>
      `epoch ${fact.epoch} is LIVE but has no listeners; the service is not ready until the control plane sends its listener configuration`,
  },
  update_rejected: {
    level: "warn",
    fields: { epoch: "number", subscriptions: "list" },
    message: (fact) =>
      `epoch ${fact.epoch} rejected the last xDS update of ${
        fact.subscriptions.join(", ")
      } and keeps the previous version; ` + "hot restarts are refused until it accepts an update",
  },
  update_accepted: {
    level: "info",
    fields: { epoch: "number" },
    message: (fact) =>
      `epoch ${fact.epoch} accepted new versions of the xDS resources it had rejected; hot restarts are allowed again`,
  },
  epoch_restored: {
    level: "info",
    fields: { epoch: "number" },
    message: (fact) => `epoch ${fact.epoch} is accepting connections again`,
  },
  admin_silent: {
    level: "warn",
    fields: { epoch: "number", unresponsiveMs: "ms", detail: "text" },
    message: (fact) =>
      `the admin interface of epoch ${fact.epoch} has not responded for ${formatDuration(fact.unresponsiveMs)}; ` +
      `handoffs wait until it does: ${fact.detail}`,
  },
  admin_restored: {
    level: "info",
    fields: { epoch: "number", unresponsiveMs: "ms" },
    message: (fact) =>
      `the admin interface of epoch ${fact.epoch} is responding again after ${formatDuration(fact.unresponsiveMs)}`,
  },
  epoch_stalled: {
    level: "warn",
    fields: { epoch: "number", unresponsiveMs: "ms", detail: "text" },
    message: (fact) =>
      `epoch ${fact.epoch} has left connections waiting for ${formatDuration(fact.unresponsiveMs)}, ` +
      `but does not count as hung: ${fact.detail}`,
  },
  epoch_hung: {
    level: "error",
    fields: { epoch: "number", unresponsiveMs: "ms", policy: "text", detail: "text" },
    message: (fact) =>
      `epoch ${fact.epoch} has been hung for ${formatDuration(fact.unresponsiveMs)}; ` +
      `${
        fact.policy === "kill" ? "killing it unless a rollback replaces it" : "the service is not ready"
      }: ${fact.detail}`,
  },
  gate_closed: {
    level: (fact) => fact.isFileUsable ? "info" : "warn",
    fields: { why: "text", isFileUsable: "boolean" },
    message: (fact) => `hot restart is waiting for approval from the fleet gate: ${fact.why}`,
  },
  predecessor_empty: {
    level: "info",
    fields: { epoch: "number", drainedMs: "ms", idleConnections: "number", isAborted: "boolean" },
    message: ({ epoch, drainedMs, idleConnections }) =>
      `draining epoch ${epoch} has ${idleConnections === 0 ? "no" : "only idle HTTP"} connections left after ` +
      `${formatDuration(drainedMs)}; terminating it`,
  },
  drain_cut: {
    level: ({ connections }) => connections === 0 ? "info" : "warn",
    fields: { epoch: "number", why: "text", connections: "number", drainedMs: "ms", isAborted: "boolean" },
    message: ({ epoch, why, connections, drainedMs }) =>
      `terminating draining epoch ${epoch} after ${formatDuration(drainedMs)} because ${cutText[why]}; ` +
      `connections cut: ${connections ?? "unknown"}`,
  },
  udp_packets_dropped: {
    level: "warn",
    fields: { epoch: "number", packets: "number" },
    message: ({ epoch, packets }) =>
      `the successor of draining epoch ${epoch} is not taking its forwarded UDP packets; packets dropped: ${packets}`,
  },
  standby_began: {
    level: "info",
    fields: { slot: "text", epoch: "number" },
    message: (fact) =>
      `this container (slot ${fact.slot}) is on standby while ${
        formatEpoch(fact.epoch)
      } serves in the pod's other Envoy container`,
  },
  standby_checked: {
    level: ({ result }) => result === "able" ? "info" : result === "unknown" ? "warn" : "error",
    fields: { slot: "text", result: "text", refusal: "refusal" },
    message: (fact) =>
      fact.result === "unknown"
        ? `this standby container (slot ${fact.slot}) passed preflight, but the serving Envoy's admin has not reported its hot restart version`
        : fact.refusal === undefined
        ? `this standby container (slot ${fact.slot}) passed preflight and can take over`
        : `this standby container (slot ${fact.slot}) failed preflight and cannot take over: ${fact.refusal.detail}`,
  },
  hand_back_requested: {
    level: "warn",
    fields: { handoff: "number", epoch: "number", source: "text", requests: "list" },
    message: ({ handoff, epoch, source }) =>
      `handoff ${handoff} started: asking the pod's other container to take over from epoch ${epoch} (${
        sourceText[source]
      })`,
  },
  stopping_for_takeover: {
    level: "warn",
    fields: { slot: "text", epoch: "number" },
    message: (fact) =>
      `draining and stopping epoch ${fact.epoch} in slot ${fact.slot} for a cold restart in the pod's other Envoy container; ` +
      "connections will be interrupted",
  },
  failover_began: {
    level: "error",
    fields: { slot: "text", epoch: "number" },
    message: (fact) =>
      `${
        formatEpoch(fact.epoch)
      } in the pod's other Envoy container is gone; failing over by starting Envoy in this one (slot ${fact.slot})`,
  },
  serving_epoch_died: {
    level: "error",
    fields: { epoch: "number", exit: "exit", answer: "text" },
    message: (fact) =>
      `serving epoch ${fact.epoch} exited unexpectedly (${formatExit(fact.exit)}); ${recoveryText[fact.answer]}`,
  },
  service_gap: {
    level: "error",
    fields: { epoch: "number", durationMs: "ms" },
    message: (fact) =>
      `no Envoy accepted connections for ${formatDuration(fact.durationMs)} until epoch ${fact.epoch} started serving`,
  },
  restart_paused: {
    level: "warn",
    fields: { waitMs: "ms", used: "number", budget: "number" },
    message: (fact) =>
      `waiting ${formatDuration(fact.waitMs)} before restarting Envoy (restart ${fact.used} of ${fact.budget}); ` +
      "no Envoy accepts connections until then",
  },
  retry_planned: {
    level: "info",
    fields: { waitMs: "ms", tries: "number", limit: "number" },
    message: (fact) =>
      fact.tries === undefined
        ? `trying the change again in ${
          formatDuration(fact.waitMs)
        }; attempts without a successor do not count against retry_limit`
        : `retrying the hot restart in ${formatDuration(fact.waitMs)} (retry ${fact.tries} of ${fact.limit})`,
  },
  stop_requested: {
    level: "info",
    fields: { source: "text", times: "number" },
    message: (fact) => `stop requested by ${fact.source}${fact.times > 1 ? ` (${fact.times} times)` : ""}`,
  },
  drain_began: {
    level: "info",
    fields: { epoch: "number", timeoutMs: "ms", form: "text" },
    message: (fact) =>
      `draining epoch ${fact.epoch} for up to ${formatDuration(fact.timeoutMs)} (${drainFormText[fact.form]})`,
  },
  drain_request_failed: {
    level: "warn",
    fields: { epoch: "number", detail: "text" },
    message: (fact) =>
      `the drain request to epoch ${fact.epoch} failed, so its clients are not asked to disconnect: ${fact.detail}`,
  },
  drain_ended: {
    level: ({ connections }) => connections === 0 ? "info" : "warn",
    fields: { epoch: "number", connections: "number", why: "text" },
    message: (fact) =>
      `drain of epoch ${fact.epoch} finished (${drainEndText[fact.why]}) with ${
        fact.connections === undefined
          ? "an unknown number of connections"
          : formatCount(fact.connections, "connection")
      } open`,
  },
  ready_changed: {
    level: (fact) => fact.ready ? "info" : "warn",
    fields: { ready: "boolean", epoch: "number" },
    message: (fact) =>
      `service is ${fact.ready ? "ready" : "not ready"}${
        fact.epoch === undefined ? "" : `, epoch ${fact.epoch} is serving`
      }`,
  },
  marker_failed: {
    level: "error",
    fields: { problem: "text" },
    message: (fact) => `cannot write the ready marker file, so the readiness probe will fail: ${fact.problem}`,
  },
  marker_restored: {
    level: "info",
    fields: {},
    message: () => "the ready marker file can be written again",
  },
  handoff_lock_awaited: {
    level: "warn",
    fields: { waitedMs: "ms" },
    message: (fact) =>
      `cannot start Envoy yet: another supervisor holds handoff.lock (waited ${formatDuration(fact.waitedMs)})`,
  },
  predecessor_search_began: {
    level: "warn",
    fields: { epochs: "list", timeoutMs: "ms" },
    message: (fact) =>
      `the Envoys on this base id (epoch ${fact.epochs.join(", ")}) cannot be succeeded yet; ` +
      `waiting up to ${formatDuration(fact.timeoutMs)} for one that serves, and for room to drain it`,
  },
  predecessor_found: {
    level: "info",
    fields: { epoch: "number", by: "text", pod: "text" },
    message: (fact) =>
      `taking over from epoch ${fact.epoch}${fact.pod === undefined ? "" : ` of ${fact.pod}`}, ` +
      `found through its ${foundByText[fact.by]}`,
  },
  successor_attached: {
    level: "info",
    fields: { epoch: "number", to: "number" },
    message: (fact) => `epoch ${fact.to} of another supervisor is taking over from epoch ${fact.epoch}`,
  },
  successor_awaited: {
    level: "info",
    fields: { epoch: "number", timeoutMs: "ms" },
    message: (fact) =>
      `delaying shutdown for up to ${formatDuration(fact.timeoutMs)}, ` +
      `so that another supervisor can take over from epoch ${fact.epoch}`,
  },
  successor_stopping: {
    level: "info",
    fields: { epoch: "number", pod: "text" },
    message: (fact) => `${fact.pod} is shutting down while it serves epoch ${fact.epoch}; this pod takes over again`,
  },
  successor_vanished: {
    level: "error",
    fields: { epoch: "number", wasLive: "boolean" },
    message: (fact) =>
      `epoch ${fact.epoch} of another supervisor disappeared ` +
      (fact.wasLive
        ? "after taking over; no connections are accepted until an Envoy is started"
        : "before it became LIVE; the takeover did not happen"),
  },
  superseded: {
    level: "info",
    fields: { epoch: "number", successor: "number", policy: "text" },
    message: (fact) =>
      `epoch ${fact.epoch} was replaced by epoch ${fact.successor} of another supervisor; ${
        supersededText[fact.policy]
      }`,
  },
  successor_left_alone: {
    level: "warn",
    fields: { epoch: "number", pod: "text" },
    message: (fact) =>
      `${fact.pod} has taken over from this pod and is serving as epoch ${fact.epoch}; ` +
      "this pod will not start an Envoy while that one is running",
  },
  publish_failed: {
    level: "error",
    fields: { problem: "text" },
    message: (fact) =>
      `cannot publish this epoch in the shared state directory, so handoffs may be refused: ${fact.problem}`,
  },
  publish_restored: {
    level: "info",
    fields: {},
    message: () => "publishing this epoch in the shared state directory works again",
  },
  peer_ended: {
    level: "info",
    fields: { epoch: "number", drainedMs: "ms" },
    message: (fact) =>
      `epoch ${fact.epoch} of the previous supervisor exited after draining for ${formatDuration(fact.drainedMs)}`,
  },
  logs_reopened: {
    level: "info",
    fields: { epochs: "list" },
    message: (fact) => `signalled epoch ${fact.epochs.join(", ")} to reopen its access logs`,
  },
  ended: {
    level: (fact) => fact.exitCode === 0 ? "info" : "error",
    fields: { exitCode: "number", reason: "text" },
    message: (fact) => `service stopped with exit code ${fact.exitCode}: ${fact.reason}`,
  },
};

function formatEpoch(epoch: number | undefined): string {
  return epoch === undefined ? "the Envoy" : `epoch ${epoch}`;
}
