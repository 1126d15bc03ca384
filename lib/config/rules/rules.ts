import { resolve } from "node:path";
import type { Problem, SourceNamer } from "./problem.ts";
import type { ConfigFields } from "../fields/schema.ts";
import { resolveStateDir } from "../../settings/service_config.ts";
import { findTimingProblems } from "./timing.ts";
import type { ServiceFields } from "../../settings/service_schema.ts";

const serviceNamePattern = /^[a-z0-9]([a-z0-9_-]{0,61}[a-z0-9])?$/;

/** Checks the rules that involve several settings or several services, which the schema cannot express. */
export function checkCrossSettingRules(config: ConfigFields, nameOf: SourceNamer): readonly Problem[] {
  const services = Object.entries(config.services);
  const problems: Problem[] = [];
  if (services.length === 0) {
    problems.push({ where: nameOf(["services"]), expected: "no service is defined, expected at least one" });
  }
  for (const [name, service] of services) {
    if (!serviceNamePattern.test(name)) {
      problems.push({
        where: nameOf(["services", name]),
        expected: "expected a name of at most 63 lower case letters, digits, - and _",
      });
    }
    const nameOfField = (key: string) => nameOf(["services", name, key]);
    problems.push(...checkTwoContainerPodSettings(service, nameOfField));
    problems.push(...checkFleetApprovalSettings(service, nameOfField));
    problems.push(
      ...findTimingProblems(service, nameOfField).map(({ key, ...rest }) => ({ where: nameOfField(key), ...rest })),
    );
  }
  for (const key of ["base_id", "ready_marker", "state_dir", "binary_dir"] as const) {
    problems.push(...checkUniqueAcrossServices(services, key, nameOf));
  }
  return problems;
}

function checkFleetApprovalSettings(
  { gate_approved, gate_bootstrap, watch_config }: ServiceFields,
  nameOf: (key: string) => string,
): readonly Problem[] {
  if (gate_approved !== undefined && !watch_config) {
    const expected = `approves changes of the watched bootstrap, expected ${nameOf("watch_config")} to be on`;
    return [{ where: nameOf("gate_approved"), value: gate_approved, expected }];
  }
  if (gate_bootstrap === undefined || gate_approved !== undefined) return [];
  const expected = `requires a gate, expected ${nameOf("gate_approved")}`;
  return [{ where: nameOf("gate_bootstrap"), value: gate_bootstrap, expected }];
}

/**
 * Rejects settings that conflict with `slot`, the mode in which two epochd containers of a pod take turns. A replaced
 * container must stay on standby.
 */
function checkTwoContainerPodSettings(
  { slot, slot_file, when_superseded }: ServiceFields,
  nameOf: (key: string) => string,
): readonly Problem[] {
  const problem = (key: string, value: string, expected: string) => [{ where: nameOf(key), value, expected }];
  if (slot === undefined) {
    return slot_file === undefined
      ? []
      : problem("slot_file", slot_file, `requires a slot, expected ${nameOf("slot")} as well`);
  }
  if (when_superseded !== "exit") return [];
  return problem("when_superseded", "exit", "a superseded slot must stay on standby, expected wait or no value");
}

function checkUniqueAcrossServices(
  services: readonly (readonly [string, ServiceFields])[],
  key: "base_id" | "ready_marker" | "state_dir" | "binary_dir",
  nameOf: SourceNamer,
): readonly Problem[] {
  const holders = new Map<string | number, string>();
  return services.flatMap(([name, service]) => {
    const value = key === "state_dir" ? resolveStateDir(name, service) : service[key];
    if (value === undefined) return [];
    // Normalize paths, so that different spellings of one path compare equal.
    const normalized = typeof value === "string" ? resolve(value) : value;
    const holder = holders.get(normalized);
    if (holder === undefined) {
      holders.set(normalized, name);
      return [];
    }
    return [{
      where: nameOf(["services", name, key]),
      value: String(value),
      expected: `service ${holder} already uses this value, expected a different one`,
    }];
  });
}
