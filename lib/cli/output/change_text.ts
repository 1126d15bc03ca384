import type { ConfigChangeResponse } from "../../api/client/client.ts";
import { formatSettingValue } from "../../config/fields/format_value.ts";
import { formatCount, formatDuration } from "../../observe/format.ts";
import { createPainter, type Terminal } from "./terminal.ts";
import { explainQueuedRestart } from "./waiting_text.ts";

/** The additional fields of a service's result when the request waited for the new epoch. */
interface WaitResult {
  readonly outcome?: string;
  readonly from?: number;
  readonly to?: number;
  readonly tookMs?: number;
  readonly probation?: string;
  readonly cuts?: string;
}

const actions = {
  none: "is unchanged",
  dynamic: "applies it immediately",
  add: "is started",
  remove: "is drained and stopped",
} as const;

/** Whether the caller has waited for a probation whose result is unknown. */
export function hasUnknownProbation({ services }: ConfigChangeResponse): boolean {
  return Object.values(services).some((service) => (service as WaitResult).probation === "unknown");
}

/** Formats the result of a configuration change: the changed settings and the effect on each service. */
export function formatConfigChange(changed: ConfigChangeResponse, terminal: Terminal): string {
  const paint = createPainter(terminal.colour);
  const { dryRun, verdict, persisted } = changed;
  if (verdict === "unchanged") return `${paint("green", "nothing to do")}: this configuration is already running\n`;
  const head = dryRun
    ? `${paint("yellow", "would be applied")} (${verdict.replace("_", " ")}), nothing was changed`
    : `${paint("green", "applied")} (${verdict.replace("_", " ")})${persisted ? "" : ", not saved to epochd.yaml"}`;
  return `${[head, ...formatChangeLines(changed)].join("\n")}\n`;
}

/** Formats each changed setting, then the effect on each service, as indented lines. */
export function formatChangeLines(
  { changes, services }: ConfigChangeResponse,
  isColdRestart = false,
): readonly string[] {
  const fields = changes.map(({ field, running, asked, lifecycle }) =>
    `  ${field}: ${formatSettingValue(running)} -> ${formatSettingValue(asked)} (${lifecycle})`
  );
  const named = Object.entries(services).filter(([, { action }]) => action !== "none").map(([name, service]) => {
    const { outcome, from, to, tookMs, probation, cuts } = service as WaitResult;
    const connections = service.connections === undefined
      ? ""
      : `, ${formatCount(service.connections, "connection")} open`;
    const epochs = outcome === undefined
      ? ""
      : `: epoch ${to} is serving${tookMs === undefined ? "" : ` after ${formatDuration(tookMs)}`}${
        outcome === "drained"
          ? `, epoch ${from} has exited`
          : probation === undefined
          ? ""
          : `, probation: ${probation}`
      }`;
    const queued = service.waiting === undefined ? "" : `, queued: ${explainQueuedRestart(service.waiting)}`;
    const restarted = isColdRestart ? "drained and restarted" : "hot restarted";
    const action = service.action === "hot_restart"
      ? `${outcome === undefined ? "will be" : "is"} ${restarted}`
      : actions[service.action];
    return `  ${name} ${action}${connections}${epochs}${queued}${cuts === undefined ? "" : `; this cuts ${cuts}`}`;
  });
  return [...fields, ...named];
}
