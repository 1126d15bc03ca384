import { formatSettingValue } from "../../config/fields/format_value.ts";
import {
  type DrainingStatus,
  type EpochStatus,
  isHealthyStandby,
  type ProbationStatus,
  type ServiceStatus,
} from "../../core/status/status.ts";
import type { ConnectionCount } from "../../observe/telemetry_source.ts";
import { extractEnvoyReleaseNumber } from "../../core/model/epoch.ts";
import { explainDrain } from "../../observe/draining_text.ts";
import {
  formatBytes,
  formatCount,
  formatDuration,
  HOW_TO_REAPPLY,
  HOW_TO_ROLL_BACK,
  sanitiseLine,
  shortDigest,
} from "../../observe/format.ts";
import type { ConfigSummary } from "../../runtime/configuration/config_summary.ts";
import type { SupervisorStatus } from "../../runtime/control.ts";
import { formatTable } from "./table.ts";
import type { Paint } from "./terminal.ts";
import { explainQueuedRestart } from "./waiting_text.ts";
import type { SyncStatus } from "../../core/desired/sync.ts";
import type { WatchMode } from "../../core/model/desired.ts";

/** Formats a supervisor's status for `epochd status`. `nowMs` is the current Unix time in milliseconds. */
export function formatStatus(status: SupervisorStatus, nowMs: number, paint: Paint): string {
  const up = formatDuration(Math.max(0, nowMs - status.startedAtMs));
  const head = `epochd ${status.version}, pid ${status.pid}, up ${up}${status.stopping ? ", stopping" : ""}`;
  const services = Object.entries(status.services).map(([name, service]) =>
    formatService(name, service, paint, status.connections?.[name])
  );
  const config = formatConfigDrift(status.config, paint);
  return `${[paint("bold", head), ...(config === "" ? [] : [config]), ...services].join("\n\n")}\n`;
}

/**
 * Describes how epochd.yaml differs from the running configuration and why it was rejected. Empty if neither applies.
 */
function formatConfigDrift(config: ConfigSummary | undefined, paint: Paint): string {
  const differences =
    config?.differences?.map(({ field, running, file }) =>
      `  ${field} is ${formatSettingValue(running)}, but ${formatSettingValue(file)} in the file`
    ) ?? [];
  const { path = "epochd.yaml", refused } = config ?? {};
  return [
    ...(differences.length === 0 ? [] : [paint("yellow", `${path} differs from what runs`), ...differences]),
    ...(refused === undefined
      ? []
      : [paint("yellow", `${path} was not applied (${refused.name})`), `  ${sanitiseLine(refused.detail)}`]),
  ].join("\n");
}

function formatService(name: string, service: ServiceStatus, paint: Paint, connectionCount?: ConnectionCount): string {
  const ready = service.ready
    ? paint("green", "ready")
    : isHealthyStandby(service)
    ? paint("green", "on standby")
    : paint("red", "not ready");
  const phase = service.step === undefined ? service.phase : `${service.phase} (${service.step})`;
  const lines = [`${paint("bold", name)}: ${phase}, ${ready}, ${formatHandoffCounts(service)}`];
  if (service.note !== undefined) lines.push(`  ${paint("yellow", sanitiseLine(service.note))}`);
  if (service.exitCode !== undefined) lines.push(`  stopped with exit code ${service.exitCode}`);
  if (service.epochs.length > 0) lines.push(...formatEpochTable(service, connectionCount).map((row) => `  ${row}`));
  if (service.draining.length > 0) lines.push(...formatDrainingTable(service.draining).map((row) => `  ${row}`));
  if (service.nextHandoffCuts) lines.push(`  ${paint("yellow", "the next change cuts")} ${service.nextHandoffCuts}`);
  if (service.hasUdpListeners) lines.push("  UDP listeners: only one epoch can drain, and it runs until its deadline");
  if (service.probation !== undefined) lines.push(`  ${formatProbation(service.probation, paint)}`);
  const overrides = connectionCount?.runtimeOverrides?.join(", ");
  if (overrides !== undefined) {
    lines.push(`  ${paint("yellow", "set with /runtime_modify")}: ${sanitiseLine(overrides)}`);
  }
  if (service.loaded !== undefined) {
    lines.push(...formatLoadedResources(service.loaded, paint).map((line) => `  ${line}`));
  }
  if (service.waiting !== undefined) {
    const { sources, forMs } = service.waiting;
    const since = `has waited ${formatDuration(forMs)}`;
    lines.push(`  a restart triggered by ${sources.join(", ")} ${since}: ${explainQueuedRestart(service.waiting)}`);
  }
  if (service.sync !== undefined && service.sync.state !== "synced") lines.push(`  ${formatSync(service.sync, paint)}`);
  lines.push(...service.refused.map((refused) => `  ${formatRefusal(refused, paint)}`));
  for (const { subject, mode, content } of service.watch) {
    lines.push(
      `  watching the ${subject === "binary" ? "executable" : subject} by ${formatWatchMode(mode)}: ${
        formatDigestOrError(content)
      }`,
    );
  }
  return lines.join("\n");
}

/** The lines for the probation and the refusals have the reasons for the other states. */
function formatSync({ state, why = "" }: SyncStatus, paint: Paint): string {
  const label = paint(state === "failing" ? "red" : state === "applying" ? "green" : "yellow", state.replace("_", " "));
  return `sync: ${label}${state === "pending" ? `: ${sanitiseLine(why)}` : ""}`;
}

function formatRefusal(refused: ServiceStatus["refused"][number], paint: Paint): string {
  const { refusal, agoMs = 0, bootstrapDigest, binaryDigest, rolledBackFile } = refused;
  if (rolledBackFile !== undefined) {
    const what = paint("yellow", `${sanitiseLine(rolledBackFile)} differs from what runs`);
    const why = refusal.name === "rolled_back" ? "on request" : `(${sanitiseLine(refusal.detail)})`;
    return `${what}: it was rolled back ${why}; ${HOW_TO_REAPPLY}`;
  }
  const of = [
    ...(bootstrapDigest === undefined ? [] : [`bootstrap ${shortDigest(bootstrapDigest)}`]),
    ...(binaryDigest === undefined ? [] : [`executable ${shortDigest(binaryDigest)}`]),
  ];
  const what = `${refusal.name}${of.length === 0 ? "" : ` (${of.join(", ")})`}`;
  const instead = refused.isAtStart ? "; another plan was started instead" : "";
  const retry = refused.retryInMs === undefined ? "" : `; next attempt in ${formatDuration(refused.retryInMs)}`;
  return `refused ${formatDuration(agoMs)} ago: ${paint("yellow", what)}: ${
    sanitiseLine(refusal.detail)
  }${instead}${retry}`;
}

function formatProbation(status: ProbationStatus, paint: Paint): string {
  const { epoch, outcome, endsInMs = 0, why = "", agoMs = 0, rollback } = status;
  if (outcome === "running") return `epoch ${epoch} is on probation for another ${formatDuration(endsInMs)}`;
  const colour = ({ passed: "green", unknown: "yellow", failed: "red" } as const)[outcome];
  const consequence = rollback === undefined
    ? (outcome === "failed" ? `; ${HOW_TO_ROLL_BACK}` : "")
    : (rollback.kind === "done" ? `; rolled back in epoch ${rollback.epoch}` : "; rolling back");
  const result = `${paint(colour, outcome)}, ${formatDuration(agoMs)} ago`;
  return `probation of epoch ${epoch}: ${result}: ${sanitiseLine(why)}${consequence}`;
}

function formatLoadedResources(loaded: NonNullable<ServiceStatus["loaded"]>, paint: Paint): readonly string[] {
  const { listeners, clusters, controlPlane, rejected } = loaded;
  const since = controlPlane === undefined
    ? ""
    : `, control plane ${controlPlane.connected ? "connected" : paint("yellow", "disconnected")} for ${
      formatDuration(controlPlane.forMs)
    }`;
  const clusterCount = clusters === undefined ? "number of clusters unknown" : formatCount(clusters, "cluster");
  return [
    `${formatCount(listeners, "listener")}, ${clusterCount}${since}`,
    ...(rejected.length === 0 ? [] : [
      `${paint("yellow", "rejected the last update of")} ${
        sanitiseLine(rejected.join(", "))
      }: a new epoch could not load the configuration that is serving`,
    ]),
  ];
}

/**
 * Formats the number of hot restarts (handoffs) and of refused changes. A change that was refused before Envoy was
 * spawned does not count as a handoff.
 */
function formatHandoffCounts({ handoffs, refusals }: ServiceStatus): string {
  return `${formatCount(handoffs, "handoff")}${refusals > 0 ? `, ${refusals} refused` : ""}`;
}

/** Formats a watched file's state, which is either its digest (shortened here) or the reason why it is unusable. */
function formatDigestOrError(digestOrError: string): string {
  return /^[0-9a-f]{64}$/.test(digestOrError) ? shortDigest(digestOrError) : sanitiseLine(digestOrError);
}

function formatEpochTable(service: ServiceStatus, connectionCount: ConnectionCount | undefined): readonly string[] {
  const head = [
    "EPOCH",
    "ROLE",
    "PID",
    "ENVOY",
    "AGE",
    ...(connectionCount === undefined ? [] : ["CONNECTIONS"]),
    "BOOTSTRAP",
    "EXECUTABLE",
    "ADMIN",
  ];
  const rows = service.epochs.map((epoch) => [
    String(epoch.epoch),
    epoch.role,
    String(epoch.pid ?? "-"),
    epoch.version === undefined ? "-" : extractEnvoyReleaseNumber(epoch.version),
    formatDuration(epoch.ageMs),
    ...(connectionCount === undefined ? [] : [formatEpochConnections(epoch, service, connectionCount)]),
    shortDigest(epoch.bootstrapDigest),
    shortDigest(epoch.binaryDigest),
    sanitiseLine(epoch.admin),
  ]);
  return formatTable([head, ...rows]);
}

function formatDrainingTable(draining: readonly DrainingStatus[]): readonly string[] {
  const rows = draining.map((one) => [
    `epoch ${one.epoch}${one.pid === undefined ? " (another supervisor's)" : ""}`,
    formatDuration(one.drainingForMs),
    String(one.connections ?? "-"),
    one.memoryBytes === undefined ? "-" : formatBytes(one.memoryBytes),
    `in ${formatDuration(one.endsInMs)}`,
    explainDrain(one),
  ]);
  return formatTable([["DRAINING", "FOR", "CONNECTIONS", "MEMORY", "DEADLINE", "STATE"], ...rows]);
}

/** Formats one epoch's connection count. The serving epoch's is the total less those of the draining epochs. */
export function formatEpochConnections(
  { pid, role }: EpochStatus,
  service: ServiceStatus,
  { active, draining }: ConnectionCount,
): string {
  if (role === "newest") return String(Math.max(0, active - (draining ?? 0)));
  return String(service.draining.find((one) => one.pid === pid)?.connections ?? "-");
}

function formatWatchMode(mode: WatchMode): string {
  return mode === "mount" ? "polling (bind-mounted file: replacing it on the host is not detected)" : mode;
}
