// Owns: level and text of every fact about the supervisor, one row a kind. Must not: write or filter.

import { shortDigest } from "../words.ts";
import type { Rows } from "./row.ts";
import type { SupervisorFact } from "./supervisor_fact.ts";

export const supervisorCatalogue: Rows<SupervisorFact> = {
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
      const text = what.length === 0 ? "nothing differs" : what.join(", ");
      return `configuration taken (${fact.verdict}, by ${askedBy(fact)}): ${text}${because(fact.reason)}`;
    },
  },
  config_refused: {
    level: "warn",
    fields: { source: "text", who: "text", refusal: "text", detail: "text" },
    message: (fact) => `configuration refused (${fact.refusal}, by ${askedBy(fact)}): ${fact.detail}`,
  },
  config_history_failed: {
    level: "warn",
    fields: { problem: "text" },
    message: (fact) => `the history of configurations could not be kept: ${fact.problem}`,
  },
  config_watch_changed: {
    level: (fact) => fact.mode === "events" ? "debug" : "warn",
    fields: { mode: "text", why: "text" },
    message: (fact) => `watching the configuration by ${fact.mode}: ${fact.why}`,
  },
  service_not_added: {
    level: "error",
    fields: { name: "text", problem: "text" },
    message: (fact) => `service ${fact.name} was not started: ${fact.problem}`,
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
      `API: ${who}${peer === undefined ? "" : ` [${peer}]`} asked for ${
        dryRun ? "a dry run of " : ""
      }${action}: ${status} ${outcome}${because(reason)}`,
  },
  api_denials: {
    level: "warn",
    fields: { who: "text", count: "number", action: "text", status: "number", outcome: "text" },
    message: (fact) =>
      `API: ${fact.who} was denied ${fact.count} times more, last ${fact.action}: ${fact.status} ${fact.outcome}`,
  },
  api_waits: {
    level: "warn",
    fields: { address: "text", problem: "text" },
    message: (fact) => `API can't listen on ${fact.address} yet, trying again: ${fact.problem}`,
  },
  metrics_listening: {
    level: "info",
    fields: { address: "text" },
    message: (fact) => `metrics are at http://${fact.address}/metrics`,
  },
  metrics_waits: {
    level: "warn",
    fields: { address: "text", problem: "text" },
    message: (fact) => `metrics can't listen on ${fact.address} yet and try on: ${fact.problem}`,
  },
  api_credentials_read: {
    level: "info",
    fields: { what: "text", count: "number" },
    message: (fact) => `API read ${fact.what} (${fact.count})`,
  },
  api_credentials_failed: {
    level: "error",
    fields: { what: "text", problem: "text" },
    message: (fact) => `API can't take ${fact.what}: ${fact.problem}`,
  },
  executable_hashed: {
    level: "info",
    fields: { service: "text", name: "text", sha256: "text" },
    message: (fact) => `${fact.service}: executable ${fact.name} has sha256 ${fact.sha256}`,
  },
  named_files_watched: {
    level: "info",
    fields: { service: "text", files: "list" },
    message: ({ service, files }) =>
      `${service}: watching ${files.length === 0 ? "no file, the bootstrap names none" : files.join(", ")}`,
  },
  start_refused: {
    level: "error",
    fields: { problem: "text" },
    message: (fact) => `can't start: ${fact.problem}`,
  },
  base_id_chosen: {
    level: "info",
    fields: { baseId: "number" },
    message: (fact) => `base id ${fact.baseId} is free, using it for this run`,
  },
  concurrency_chosen: {
    level: "info",
    fields: { concurrency: "number", why: "text" },
    message: (fact) => `every epoch gets --concurrency ${fact.concurrency}, ${fact.why}`,
  },
  binary_switched: {
    level: "info",
    fields: { service: "text", to: "path", version: "text", source: "text" },
    message: (fact) => `${fact.service}: current is now ${fact.to} (${fact.version}) by ${fact.source}, on trial`,
  },
  binary_proven: {
    level: "info",
    fields: { service: "text", digest: "path" },
    message: (fact) => `${fact.service}: ${fact.digest} passed its trial and stays current`,
  },
  binary_undone: {
    level: "error",
    fields: { service: "text", from: "path", to: "path", why: "text" },
    message: (fact) => `${fact.service}: current goes back from ${fact.from} to ${fact.to}: ${fact.why}`,
  },
  binary_store_repaired: {
    level: "warn",
    fields: { service: "text", what: "text" },
    message: (fact) => `${fact.service}: repaired slots: ${fact.what}`,
  },
  binary_store_failed: {
    level: "error",
    fields: { service: "text", problem: "text" },
    message: (fact) => `${fact.service}: slots: ${fact.problem}`,
  },
  launch_record_failed: {
    level: "warn",
    fields: { baseId: "number", epoch: "number", problem: "text" },
    message: ({ epoch, problem }) =>
      `${problem}; epoch ${epoch} starts anyway, but will not outlive epochd. Free the disk, then run epochd restart`,
  },
  orphans_ended: {
    level: "warn",
    fields: { baseId: "number", pids: "list" },
    message: (fact) =>
      `Envoy ${
        fact.pids.join(" and ")
      } on base id ${fact.baseId} was left by a supervisor that was killed, and is ended`,
  },
  admitted_given_up: {
    level: "error",
    fields: { service: "text", bootstrap: "text" },
    message: ({ bootstrap }) =>
      `bootstrap ${
        shortDigest(bootstrap)
      }, which the gate of the fleet let through last, did not start: another one follows`,
  },
  fleet_bootstrap_taken: {
    level: "info",
    fields: { service: "text", bootstrap: "text" },
    message: ({ bootstrap }) =>
      `the first epoch gets bootstrap ${shortDigest(bootstrap)}, which the whole fleet had last`,
  },
  good_bootstrap_taken: {
    level: "warn",
    fields: { service: "text", bootstrap: "text", refused: "text", why: "text" },
    message: ({ bootstrap, refused, why }) =>
      `the configured bootstrap ${
        shortDigest(refused)
      } served here before and was taken back (${why}): the first epoch gets ${shortDigest(bootstrap)} again`,
  },
  started_unadmitted: {
    level: "info",
    fields: { service: "text", why: "text" },
    message: ({ why }) => `the first epoch gets the configured bootstrap, which no gate was asked for: ${why}`,
  },
  slot_file_unusable: {
    level: "error",
    fields: { service: "text", problem: "text" },
    message: (fact) => `which slot is to serve can't be read, the last wish stays: ${fact.problem}`,
  },
  stale_marker_removed: {
    level: "info",
    fields: { path: "path" },
    message: (fact) => `removed the ready marker ${fact.path}, which an earlier run left`,
  },
  signal_received: {
    level: "info",
    fields: { signal: "text" },
    message: (fact) => `received ${fact.signal}`,
  },
  api_listening: {
    level: "info",
    fields: { path: "path" },
    message: (fact) => `API listens on ${fact.path}`,
  },
  api_link_held: {
    level: "warn",
    fields: { path: "path", holder: "path", pid: "number", socket: "path" },
    message: ({ path, holder, pid, socket }) =>
      `API listens on ${socket} only: ${path} is held by ${
        pid === undefined ? "a process that" : `the supervisor with pid ${pid}, which`
      } accepts on ${holder}; epochd takes the link over when that process ends`,
  },
  api_failed: {
    level: "error",
    fields: { path: "path", problem: "text" },
    message: (fact) => `API does not listen on ${fact.path}, traffic goes on without it: ${fact.problem}`,
  },
  stale_socket_removed: {
    level: "info",
    fields: { path: "path" },
    message: (fact) => `removed the socket ${fact.path} of a supervisor that has ended`,
  },
  log_lines_dropped: {
    level: "warn",
    fields: { lines: "number" },
    message: (fact) => `dropped ${fact.lines} log lines, stderr took them too slowly`,
  },
  ledger_failed: {
    level: "warn",
    fields: { problem: "text" },
    message: (fact) => `could not write a line of the handoff ledger: ${fact.problem}`,
  },
  traces_failed: {
    level: "warn",
    fields: { problem: "text" },
    message: (fact) => `could not send traces of handoffs: ${fact.problem}`,
  },
  envoy_counters_failed: {
    level: "warn",
    fields: { baseId: "number", problem: "text" },
    message: (fact) => `could not carry Envoy's counters on, base id ${fact.baseId}: ${fact.problem}`,
  },
  notify_failed: {
    level: "warn",
    fields: { problem: "text" },
    message: (fact) => `could not notify the service manager (NOTIFY_SOCKET), traffic goes on: ${fact.problem}`,
  },
  upgrade_began: {
    level: "info",
    fields: { executable: "path", who: "text", version: "text", pid: "number" },
    message: (fact) =>
      `upgrade of epochd to ${fact.version} (${fact.executable}, by ${fact.who}): started with pid ${fact.pid}`,
  },
  upgrade_refused: {
    level: "warn",
    fields: { executable: "path", who: "text", refusal: "text", detail: "text" },
    message: (fact) =>
      `upgrade of epochd to ${fact.executable} refused (${fact.refusal}, by ${fact.who}): ${fact.detail}`,
  },
  upgrade_taken_over: {
    level: "info",
    fields: { pid: "number", version: "text" },
    message: (fact) => `epochd ${fact.version} with pid ${fact.pid} has taken over, the epochs of this epochd drain`,
  },
  upgrade_failed: {
    level: "error",
    fields: { pid: "number", version: "text", problem: "text" },
    message: (fact) =>
      `upgrade to epochd ${fact.version} (pid ${fact.pid}) failed, this epochd goes on: ${fact.problem}`,
  },
  upgrade_handed_over: {
    level: "info",
    fields: { pid: "number" },
    message: (fact) => `everything is handed over to the epochd with pid ${fact.pid}`,
  },
  supervisor_ended: {
    level: (fact) => fact.exitCode === 0 ? "info" : "error",
    fields: { exitCode: "number" },
    message: (fact) => `epochd ends with exit code ${fact.exitCode}`,
  },
  bug: {
    level: "error",
    fields: { problem: "text" },
    message: (fact) => `bug in epochd: ${fact.problem}`,
  },
};

function because(reason: string | undefined): string {
  return reason === undefined ? "" : ` (reason: ${reason})`;
}

/** SIGHUP and the watched file say by themselves what they do. */
function askedBy({ source, who }: { readonly source: string; readonly who: string }): string {
  return source === "signal" || source === "file" ? who : `${source} of ${who}`;
}
