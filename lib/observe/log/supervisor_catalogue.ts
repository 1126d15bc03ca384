/**
 * Log level, fields and message for each fact about the supervisor itself. docs/reference/log-events.md has a
 * section for each.
 *
 * @module
 */

import { formatDuration, shortDigest } from "../format.ts";
import type { LogDefinitions } from "./log_definition.ts";
import type { SupervisorFact } from "./supervisor_fact.ts";

export const supervisorCatalogue: LogDefinitions<SupervisorFact> = {
  supervisor_started: {
    level: "info",
    fields: { version: "text", runtime: "text", pid: "number", services: "list" },
    message: (fact) =>
      `epochd ${fact.version} (${fact.runtime}) started with pid ${fact.pid}, service ${fact.services.join(", ")}`,
  },
  config_loaded: {
    level: "info",
    fields: { path: "path", services: "list" },
    message: (fact) => `configuration read from ${fact.path}, service ${fact.services.join(", ")}`,
  },
  config_applied: {
    level: "info",
    fields: {
      source: "text",
      who: "text",
      verdict: "text",
      fields: "list",
      added: "list",
      removed: "list",
      digest: "digest",
      reason: "text",
    },
    message: (fact) => {
      const what = [
        ...fact.fields,
        ...fact.added.map((name) => `service ${name} added`),
        ...fact.removed.map((name) => `service ${name} removed`),
      ];
      const text = what.length === 0 ? "no fields changed" : what.join(", ");
      return `configuration applied (${fact.verdict}, requested by ${formatRequester(fact)}): ${text}${
        formatReason(fact.reason)
      }`;
    },
  },
  config_refused: {
    level: "warn",
    fields: { source: "text", who: "text", refusal: "text", detail: "text" },
    message: (fact) =>
      `configuration change refused (${fact.refusal}, requested by ${formatRequester(fact)}): ${fact.detail}`,
  },
  journal_failed: {
    level: "warn",
    fields: { problem: "text" },
    message: ({ problem }) =>
      `${problem}; without the journal, a start of epochd does not know the history or what was rolled back`,
  },
  config_watch_changed: {
    level: (fact) => fact.mode === "events" ? "debug" : "warn",
    fields: { mode: "text", why: "text" },
    message: (fact) =>
      `watching the configuration file by ${fact.mode === "events" ? "inotify" : "polling"}: ${fact.why}`,
  },
  service_not_added: {
    level: "error",
    fields: { name: "text", problem: "text" },
    message: (fact) => `cannot start the newly configured service ${fact.name}: ${fact.problem}`,
  },
  api_audit: {
    level: (fact) => fact.status < 400 ? "info" : "warn",
    fields: {
      who: "text",
      action: "text",
      status: "number",
      outcome: "text",
      dryRun: "boolean",
      peer: "text",
      reason: "text",
    },
    message: ({ who, peer, action, status, outcome, dryRun, reason }) =>
      `API: ${who}${peer === undefined ? "" : ` [${peer}]`} requested ${
        dryRun ? "a dry run of " : ""
      }${action}: ${status} ${outcome}${formatReason(reason)}`,
  },
  api_denials: {
    level: "warn",
    fields: { who: "text", count: "number", action: "text", status: "number", outcome: "text" },
    message: (fact) =>
      `API: denied ${fact.count} more requests from ${fact.who} in the last minute; ` +
      `the last was ${fact.action}: ${fact.status} ${fact.outcome}`,
  },
  api_listen_retrying: {
    level: "warn",
    fields: { address: "text", problem: "text" },
    message: (fact) => `the API cannot listen on ${fact.address}, retrying: ${fact.problem}`,
  },
  metrics_listening: {
    level: "info",
    fields: { address: "text" },
    message: (fact) => `serving metrics at http://${fact.address}/metrics`,
  },
  metrics_listen_retrying: {
    level: "warn",
    fields: { address: "text", problem: "text" },
    message: (fact) => `the metrics endpoint cannot listen on ${fact.address}, retrying: ${fact.problem}`,
  },
  api_credentials_read: {
    level: "info",
    fields: { what: "text", count: "number" },
    message: (fact) => `loaded API ${fact.what} (${fact.count})`,
  },
  api_credentials_failed: {
    level: "error",
    fields: { what: "text", problem: "text" },
    message: (fact) => `cannot load API ${fact.what}: ${fact.problem}`,
  },
  executable_hashed: {
    level: "info",
    fields: { service: "text", name: "text", sha256: "text" },
    message: (fact) => `${fact.service}: the Envoy binary logged so far as ${fact.name} has sha256 ${fact.sha256}`,
  },
  stats_hidden: {
    level: "warn",
    fields: { service: "text", epoch: "number", protections: "list", fix: "text" },
    message: ({ service, epoch, protections, fix }) =>
      `${service}: epoch ${epoch} hides statistics, so epochd cannot ${protections.join(", or ")}. To fix this: ${fix}`,
  },
  drain_resets_streams: {
    level: "warn",
    fields: { service: "text", epoch: "number", drainTimeMs: "ms", fix: "text" },
    message: ({ service, epoch, drainTimeMs, fix }) =>
      `${service}: with a drain_time of ${formatDuration(drainTimeMs)}, epoch ${epoch} will reset its WebSocket and ` +
      `CONNECT streams when it drains, as Envoy 1.40 and later do above 15 s. To fix this: ${fix}`,
  },
  health_checks_pause: {
    level: "warn",
    fields: { service: "text", problem: "text", fix: "text" },
    message: ({ service, problem, fix }) => `${service}: ${problem}. To fix this: ${fix}`,
  },
  cold_start_would_fail: {
    level: "warn",
    fields: { service: "text", epoch: "number", problem: "text", fix: "text" },
    message: ({ service, epoch, problem, fix }) =>
      `${service}: epoch ${epoch} has inherited its sockets, but the next cold start will fail: ${problem}. To fix this: ${fix}`,
  },
  referenced_files_watched: {
    level: "info",
    fields: { service: "text", files: "list" },
    message: ({ service, files }) =>
      `${service}: watching the files that the bootstrap references: ${files.length === 0 ? "none" : files.join(", ")}`,
  },
  start_refused: {
    level: "error",
    fields: { problem: "text" },
    message: (fact) => `epochd cannot start: ${fact.problem}`,
  },
  base_id_chosen: {
    level: "info",
    fields: { baseId: "number", why: "text" },
    message: ({ baseId, why }) =>
      why === "auto"
        ? `base id ${baseId} is free, using it for this run`
        : `using base id ${baseId}, because the shared memory of base id 0 belongs to another user`,
  },
  concurrency_chosen: {
    level: "info",
    fields: { concurrency: "number", why: "text" },
    message: (fact) => `every epoch runs with --concurrency ${fact.concurrency}, ${fact.why}`,
  },
  binary_pushed: {
    level: "info",
    fields: { service: "text", digest: "text", version: "text" },
    message: ({ service, digest, version }) =>
      `${service}: stored the pushed Envoy binary ${shortDigest(digest)} (${version}); ` +
      "it is rolled back if it crashes during its probation",
  },
  binary_not_kept: {
    level: ({ hasBinaryDir }) => hasBinaryDir ? "warn" : "info",
    fields: { service: "text", path: "path", problem: "text", hasBinaryDir: "boolean" },
    message: ({ path, problem }) => `once ${path} is replaced, this Envoy cannot be rolled back to: ${problem}`,
  },
  binary_store_repaired: {
    level: "warn",
    fields: { service: "text", what: "text" },
    message: (fact) => `${fact.service}: repaired the Envoy binary store: ${fact.what}`,
  },
  relay_failed: {
    level: "warn",
    fields: { baseId: "number", epoch: "number", problem: "text" },
    message: ({ epoch, problem }) => `the relay of epoch ${epoch} failed (${problem}); starting it again`,
  },
  bootstrap_unparsed: {
    level: "warn",
    fields: { path: "text", problem: "text" },
    message: ({ path, problem }) =>
      `Envoy accepts ${path}, but epochd cannot parse it (${problem}), so it does not check its xDS files before a handoff`,
  },
  admin_path_blocked: {
    level: "warn",
    fields: { baseId: "number", path: "text", loss: "text" },
    message: ({ path, loss }) => `admin.allow_paths blocks ${path}, so ${loss}; add {prefix: ${path}} to allow it`,
  },
  admin_address_not_written: {
    level: "warn",
    fields: { baseId: "number", problem: "text" },
    message: ({ problem }) => `${problem}; programs that read --admin-address-path will not find the admin`,
  },
  orphans_terminated: {
    level: "warn",
    fields: { baseId: "number", pids: "list" },
    message: (fact) =>
      `terminated Envoy pid ${
        fact.pids.join(" and ")
      } on base id ${fact.baseId}, left behind by a supervisor that was killed`,
  },
  approved_bootstrap_abandoned: {
    level: "error",
    fields: { service: "text", bootstrap: "text" },
    message: ({ bootstrap }) =>
      `Envoy failed to start with bootstrap ${shortDigest(bootstrap)}, the last one that the fleet gate approved; ` +
      "falling back to the fleet's or the configured bootstrap",
  },
  fleet_bootstrap_used: {
    level: "info",
    fields: { service: "text", bootstrap: "text" },
    message: ({ bootstrap }) =>
      `starting Envoy with bootstrap ${shortDigest(bootstrap)}, the last one rolled out to the whole fleet`,
  },
  started_unapproved: {
    level: "info",
    fields: { service: "text", why: "text" },
    message: ({ why }) => `starting Envoy with the configured bootstrap, which the fleet gate has not approved: ${why}`,
  },
  slot_file_unusable: {
    level: "error",
    fields: { service: "text", problem: "text" },
    message: (fact) =>
      `cannot read from slot_file which of the pod's two Envoy containers should serve, keeping the previous value: ${fact.problem}`,
  },
  signal_received: {
    level: "info",
    fields: { signal: "text" },
    message: (fact) => `received ${fact.signal}`,
  },
  api_listening: {
    level: "info",
    fields: { path: "path" },
    message: (fact) => `API listening on ${fact.path}`,
  },
  api_link_held: {
    level: "warn",
    fields: { path: "path", holder: "path", pid: "number", socket: "path" },
    message: ({ path, holder, pid, socket }) =>
      `API listening on ${socket} only: the link ${path} points to ${holder}, which is in use by ` +
      `${pid === undefined ? "another process" : `the supervisor with pid ${pid}`}; ` +
      "epochd takes over the link when that process exits",
  },
  api_failed: {
    level: "error",
    fields: { path: "path", problem: "text" },
    message: (fact) =>
      `the API cannot listen on ${fact.path} and is unavailable; Envoy traffic is not affected: ${fact.problem}`,
  },
  log_lines_dropped: {
    level: "warn",
    fields: { lines: "number" },
    message: (fact) => `dropped ${fact.lines} log lines because the log output was too slow or failed`,
  },
  notify_failed: {
    level: "warn",
    fields: { problem: "text" },
    message: (fact) =>
      `cannot notify the service manager (NOTIFY_SOCKET); Envoy traffic is not affected: ${fact.problem}`,
  },
  upgrade_began: {
    level: "info",
    fields: { executable: "path", who: "text", version: "text", pid: "number" },
    message: (fact) =>
      `upgrading epochd to ${fact.version} (${fact.executable}, requested by ${fact.who}): ` +
      `the new supervisor has pid ${fact.pid}`,
  },
  upgrade_refused: {
    level: "warn",
    fields: { executable: "path", who: "text", refusal: "text", detail: "text" },
    message: (fact) =>
      `upgrade of epochd to ${fact.executable} refused (${fact.refusal}, requested by ${fact.who}): ${fact.detail}`,
  },
  upgrade_taken_over: {
    level: "info",
    fields: { pid: "number", version: "text" },
    message: (fact) =>
      `epochd ${fact.version} with pid ${fact.pid} has taken over; this supervisor's Envoys are draining`,
  },
  upgrade_failed: {
    level: "error",
    fields: { pid: "number", version: "text", problem: "text" },
    message: (fact) =>
      `upgrade to epochd ${fact.version} (pid ${fact.pid}) failed; this supervisor keeps running: ${fact.problem}`,
  },
  upgrade_handed_over: {
    level: "info",
    fields: { pid: "number" },
    message: (fact) => `upgrade complete: all services are now run by the epochd with pid ${fact.pid}`,
  },
  supervisor_exited: {
    level: (fact) => fact.exitCode === 0 ? "info" : "error",
    fields: { exitCode: "number" },
    message: (fact) => `epochd is exiting with code ${fact.exitCode}`,
  },
  bug: {
    level: "error",
    fields: { problem: "text" },
    message: (fact) => `bug in epochd: ${fact.problem}`,
  },
};

function formatReason(reason: string | undefined): string {
  return reason === undefined ? "" : ` (reason: ${reason})`;
}

/** Names the requester of a configuration change. For SIGHUP and the watched file, `who` already implies the source. */
function formatRequester({ source, who }: { readonly source: string; readonly who: string }): string {
  return source === "signal" || source === "file" ? who : `${who} via ${source}`;
}
