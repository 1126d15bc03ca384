import type { ServiceStatus } from "../../core/status/status.ts";
import { summarizeDrain } from "../draining_text.ts";
import { sanitiseLine } from "../format.ts";

/** The subset of the runtime's `SupervisorStatus` that is reported to the service manager. */
export interface ManagedStatus {
  readonly services: Readonly<Record<string, ServiceStatus>>;
  readonly upgrade?: {
    readonly phase: "starting" | "taken_over" | "failed";
    readonly version: string;
    readonly pid: number;
    readonly detail?: string;
  };
}

/** Maximum length in characters, since `systemctl status` shows a single line. */
const MAX_LENGTH = 600;

/**
 * Formats the sd_notify STATUS= text: the serving and the draining epochs, any handoff or upgrade in progress, and the
 * last refusal. It changes with time only while an epoch drains.
 */
export function formatStatusLine(status: ManagedStatus, lastRefusal: string | undefined): string {
  const services = Object.entries(status.services);
  const texts = services.map(([name, service]) =>
    `${services.length > 1 ? `${name}: ` : ""}${formatServiceStatus(service)}`
  );
  const { upgrade } = status;
  const upgrading = upgrade === undefined || upgrade.phase === "failed"
    ? []
    : [`upgrade to epochd ${upgrade.version} (pid ${upgrade.pid}) ${upgrade.phase.replace("_", " ")}`];
  const failed = upgrade?.phase === "failed" ? [`upgrade failed: ${upgrade.detail ?? "unknown reason"}`] : [];
  const refused = lastRefusal === undefined ? [] : [`last refused: ${lastRefusal}`];
  return sanitiseLine([...texts, ...upgrading, ...failed, ...refused].join("; ")).slice(0, MAX_LENGTH);
}

function formatServiceStatus({ phase, step, ready, note, epochs, draining }: ServiceStatus): string {
  const newest = epochs.find(({ role }) => role === "newest");
  const child = epochs.find(({ role }) => role === "child");
  const drains = draining.map(summarizeDrain);
  const serves = newest === undefined
    ? `${phase.replaceAll("_", " ")}${step === undefined ? "" : ` (${step.replaceAll("_", " ")})`}`
    : phase === "stopping"
    ? `epoch ${newest.epoch} stopping`
    : `epoch ${newest.epoch}${newest.version === undefined ? "" : ` (Envoy ${newest.version})`} serving`;
  const handoff = phase === "replacing"
    ? [
      child === undefined
        ? `handoff in progress (${step ?? "started"})`
        : `handoff to epoch ${child.epoch} in progress`,
    ]
    : [];
  const readiness = !ready && newest !== undefined && phase !== "stopping" ? ["not ready"] : [];
  return [serves, ...handoff, ...readiness, ...(note === undefined ? [] : [note]), ...drains].join(", ");
}
