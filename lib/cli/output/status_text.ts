import type { WatchMode } from "../../core/model/event.ts";
import { formatSettingValue } from "../../config/fields/format_value.ts";
import type { Role } from "../../core/model/fact.ts";
import { currentRefusals, isHealthyStandby, type ServiceStatus, type VerdictStatus } from "../../core/status/status.ts";
import type { ConnectionCount } from "../../observe/telemetry_source.ts";
import { extractEnvoyReleaseNumber } from "../../core/model/epoch.ts";
import { formatCount, formatDuration, sanitiseLine, shortDigest } from "../../observe/format.ts";
import type { ConfigSummary } from "../../runtime/configuration/config_summary.ts";
import type { SupervisorStatus } from "../../runtime/control.ts";
import { formatTable } from "./table.ts";
import type { Paint } from "./terminal.ts";
import { explainQueuedRestart } from "./waiting_text.ts";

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
    ...(differences.length === 0
      ? []
      : [paint("yellow", `${path} differs from the running configuration`), ...differences]),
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
  if (service.outlivesSupervisor) lines.push("  Envoy keeps serving if epochd dies (--on-supervisor-death serve)");
  if (service.keptSockets !== undefined) lines.push(`  ${formatInheritedHotRestartSockets(service.keptSockets)}`);
  if (service.exitCode !== undefined) lines.push(`  stopped with exit code ${service.exitCode}`);
  if (service.epochs.length > 0) lines.push(...formatEpochTable(service, connectionCount).map((row) => `  ${row}`));
  if (service.drain !== undefined) lines.push(`  ${formatDrainStatus(service.drain)}`);
  if (service.verdict !== undefined) lines.push(`  ${formatErrorRateVerdict(service.verdict, paint)}`);
  if (service.gate?.lock === "held" || service.gate?.lock === "kept") {
    lines.push(`  ${formatFleetLock(service.gate, paint)}`);
  }
  if (service.loaded !== undefined) {
    lines.push(...formatLoadedResources(service.loaded, paint).map((line) => `  ${line}`));
  }
  if (service.waiting !== undefined) {
    const { sources, forMs } = service.waiting;
    const since = `has waited ${formatDuration(forMs)}`;
    lines.push(`  a restart triggered by ${sources.join(", ")} ${since}: ${explainQueuedRestart(service.waiting)}`);
  }
  for (const { refusal, agoMs, bootstrapDigest, binaryDigest } of currentRefusals(service)) {
    const of = [
      ...(bootstrapDigest === undefined ? [] : [`bootstrap ${shortDigest(bootstrapDigest)}`]),
      ...(binaryDigest === undefined ? [] : [`executable ${shortDigest(binaryDigest)}`]),
    ];
    const what = `${refusal.name}${of.length === 0 ? "" : ` (${of.join(", ")})`}`;
    lines.push(`  refused ${formatDuration(agoMs)} ago: ${paint("yellow", what)}: ${sanitiseLine(refusal.detail)}`);
  }
  for (const { subject, mode, content } of service.watch) {
    lines.push(
      `  watching the ${subject === "binary" ? "executable" : subject} by ${formatWatchMode(mode)}: ${
        formatDigestOrError(content)
      }`,
    );
  }
  return lines.join("\n");
}

function formatDrainStatus({ epoch, heldBy, connections, problem }: NonNullable<ServiceStatus["drain"]>): string {
  const why = {
    connections: `drains until it is empty, ${
      connections === undefined ? "some connections" : formatCount(connections, "connection")
    } left`,
    listener: "drains for the full time: it has a listening or UDP (QUIC) socket",
    unseen: "drains for the full time: its connections cannot be counted",
    nothing: "is empty and is being terminated",
  };
  return `epoch ${epoch} ${problem === undefined ? why[heldBy] : `drains for the full time: ${sanitiseLine(problem)}`}`;
}

function formatErrorRateVerdict(
  { epoch, outcome, inMs, why = "", agoMs = 0, back }: VerdictStatus,
  paint: Paint,
): string {
  if (outcome === "awaited") {
    const when = inMs === undefined ? "once enough requests are counted" : `in ${formatDuration(inMs)}`;
    return `verdict on epoch ${epoch} ${when}`;
  }
  const word = {
    good: paint("green", "good verdict"),
    none: paint("yellow", "no verdict"),
    bad: paint("red", "bad verdict"),
  };
  const consequence = back === undefined
    ? ""
    : back.kind === "serves"
    ? `; rolled back in epoch ${back.epoch}`
    : "; rolling back";
  return `${word[outcome]} on epoch ${epoch}, ${formatDuration(agoMs)} ago: ${sanitiseLine(why)}${consequence}`;
}

/** Describes whether this node holds a fleet lock, for how long and why. */
export function formatFleetLock(
  { lock, forMs = 0, why = "" }: NonNullable<ServiceStatus["gate"]>,
  paint: Paint,
): string {
  switch (lock) {
    case "none":
      return "holds no fleet lock";
    case "held":
      return `has held a fleet lock for ${formatDuration(forMs)}`;
    case "kept": {
      const what = paint("red", "keeps its fleet lock to block other nodes");
      return `${what}, for ${formatDuration(forMs)}: ${sanitiseLine(why)}; run epochd gate release to release it`;
    }
  }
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

function formatInheritedHotRestartSockets(socketKind: "files" | "abstract"): string {
  const what = socketKind === "files"
    ? "files in the state directory"
    : "abstract sockets, open to every local process";
  return `its hot restart sockets are ${what}, inherited from the joined epoch; epochd restart --drained changes them`;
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
  const drains = service.epochs.some(({ endsInMs }) => endsInMs !== undefined);
  const head = [
    "EPOCH",
    "ROLE",
    "PID",
    "ENVOY",
    "AGE",
    ...(connectionCount === undefined ? [] : ["CONNECTIONS"]),
    ...(drains ? ["ENDS IN"] : []),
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
    ...(connectionCount === undefined ? [] : [formatEpochConnections(epoch.role, connectionCount)]),
    ...(drains ? [epoch.endsInMs === undefined ? "-" : formatDuration(epoch.endsInMs)] : []),
    shortDigest(epoch.bootstrapDigest),
    shortDigest(epoch.binaryDigest),
    sanitiseLine(epoch.admin),
  ]);
  return formatTable([head, ...rows]);
}

/** Formats one epoch's connection count. Envoy reports only the total of all epochs and the predecessor's share. */
export function formatEpochConnections(role: Role, { active, draining }: ConnectionCount): string {
  if (role === "newest") return String(Math.max(0, active - (draining ?? 0)));
  return role === "predecessor" && draining !== undefined ? String(draining) : "-";
}

function formatWatchMode(mode: WatchMode): string {
  return mode === "mount" ? "polling (bind-mounted file: replacing it on the host is not detected)" : mode;
}
