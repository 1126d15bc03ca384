// Owns: how a supervisor does in one line and one exit code, as monitoring plugins answer (Nagios: 0 OK, 1 WARNING, 2 CRITICAL).
// Must not: ask for it or write it.

import { currentRefusals, isHealthyStandby } from "../../core/status/status.ts";
import { oneLine } from "../../observe/words.ts";
import type { SupervisorStatus } from "../../runtime/control.ts";

export interface Check {
  readonly code: 0 | 1 | 2;
  /** Without a line end. */
  readonly text: string;
}

export function checkOf({ services, config, stopping }: SupervisorStatus): Check {
  const all = Object.entries(services);
  const critical = all.filter(([, service]) => !service.ready && !isHealthyStandby(service)).map((
    [name, { phase, note }],
  ) => `${name} is not ready (${phase}${note === undefined ? "" : `: ${note}`})`);
  if (all.length === 0) critical.push("no service runs");
  const warning = all.flatMap(([name, service]) => [
    ...(service.ready && service.note !== undefined ? [`${name}: ${service.note}`] : []),
    ...currentRefusals(service).map(({ refusal }) => `${name} refused ${refusal.name}: ${refusal.detail}`),
  ]);
  if (config?.refused !== undefined) {
    const { path = "epochd.yaml", refused } = config;
    warning.push(`${path} was not taken (${refused.name}): ${refused.detail}`);
  }
  if (stopping) warning.push("epochd stops");
  const found = [...critical, ...warning].map(oneLine).join("; ");
  if (critical.length > 0) return { code: 2, text: `CRITICAL: ${found}` };
  if (warning.length > 0) return { code: 1, text: `WARNING: ${found}` };
  const namesOf = (isReady: boolean) =>
    all.filter(([, { ready }]) => ready === isReady).map(([name]) => name).join(", ");
  const [ready, standBy] = [namesOf(true), namesOf(false)];
  const states = [...(ready === "" ? [] : [`${ready} ready`]), ...(standBy === "" ? [] : [`${standBy} standing by`])];
  return { code: 0, text: `OK: ${states.join("; ")}` };
}
