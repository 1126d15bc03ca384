import { isHealthyStandby } from "../../core/status/status.ts";
import { sanitiseLine } from "../../observe/format.ts";
import type { SupervisorStatus } from "../../runtime/control.ts";
import type { SyncStatus } from "../../core/desired/sync.ts";

export interface MonitoringCheck {
  readonly code: 0 | 1 | 2;
  /** A one-line summary without a trailing newline. */
  readonly text: string;
}

/** Summarizes a supervisor's status as a Nagios plugin result: 0 for OK, 1 for WARNING and 2 for CRITICAL. */
export function toMonitoringCheck({ services, config, stopping }: SupervisorStatus): MonitoringCheck {
  const all = Object.entries(services);
  const critical = all.filter(([, service]) =>
    !service.ready && !isHealthyStandby(service) && service.step !== "unknown"
  ).map((
    [name, { phase, note }],
  ) => `${name} is not ready (${phase}${note === undefined ? "" : `: ${note}`})`);
  const describeSync = (...states: readonly SyncStatus["state"][]) =>
    all.flatMap(([name, { sync }]) => sync && states.includes(sync.state) ? `${name}: ${sync.why}` : []);
  critical.push(...describeSync("failing"));
  if (all.length === 0) critical.push("no service is running");
  const warning = all.flatMap(([name, service]) => [
    ...((service.ready || service.step === "unknown") && service.note !== undefined
      ? [`${name}: ${service.note}`]
      : []),
    // A standby has no sync status, but its takeover may have failed.
    ...(service.sync ? [] : service.refused).filter(({ rolledBackFile }) => !rolledBackFile)
      .map(({ refusal }) => `${name}: refused ${refusal.name}: ${refusal.detail}`),
  ]);
  warning.push(...describeSync("pending", "refused", "rolled_back"));
  if (config?.refused !== undefined) {
    const { path = "epochd.yaml", refused } = config;
    warning.push(`${path} was not applied (${refused.name}): ${refused.detail}`);
  }
  if (stopping) warning.push("epochd is stopping");
  const found = [...critical, ...warning].map(sanitiseLine).join("; ");
  if (critical.length > 0) return { code: 2, text: `CRITICAL: ${found}` };
  if (warning.length > 0) return { code: 1, text: `WARNING: ${found}` };
  const namesOf = (isReady: boolean) =>
    all.filter(([, { ready }]) => ready === isReady).map(([name]) => name).join(", ");
  const [ready, standBy] = [namesOf(true), namesOf(false)];
  const states = [...(ready === "" ? [] : [`${ready} ready`]), ...(standBy === "" ? [] : [`${standBy} on standby`])];
  return { code: 0, text: `OK: ${states.join("; ")}` };
}
