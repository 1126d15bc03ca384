/**
 * Carries what an operator has set through the admin from one epoch to the next: POST /healthcheck/fail, and the values
 * of POST /runtime_modify.
 *
 * @module
 */

import { asJsonObject } from "../../base/proto_json.ts";
import type { AdminState, SuccessorCheckResult } from "../../core/model/event.ts";
import type { EnvoyEndpoint } from "../../runtime/service/ports.ts";
import { type EnvoyAdmin, parseServerInfo } from "../envoy/admin.ts";
import { AdminReader } from "./admin_reader.ts";

type Admin = Pick<EnvoyAdmin, "request">;

/**
 * Returns the values in an Envoy's admin layer, by key, or undefined if they cannot be read.
 *
 * @param adminLayer See `Plan.adminLayer`.
 */
export async function readRuntimeOverrides(
  admin: Admin,
  envoy: EnvoyEndpoint,
  adminLayer: number | undefined,
): Promise<ReadonlyMap<string, string> | undefined> {
  if (adminLayer === undefined) return new Map();
  const entries = await new AdminReader(admin, envoy).fetchParsed("/runtime", parseEntries);
  return entries && new Map(entries.flatMap(([key, entry]) => {
    const values = asJsonObject(entry)?.layer_values;
    const value = Array.isArray(values) ? values[adminLayer] : undefined;
    return typeof value === "string" && value !== "" ? [[key, value]] : [];
  }));
}

function parseEntries(body: string): readonly [string, unknown][] | undefined {
  try {
    return Object.entries(JSON.parse(body).entries ?? {});
  } catch {
    return undefined;
  }
}

/** Gives a LIVE successor its predecessor's state. The health check comes last, because it ends the state LIVE. */
export async function carryAdminState(
  admin: Admin,
  predecessor: EnvoyEndpoint,
  successor: EnvoyEndpoint,
  adminLayer: number | undefined,
): Promise<AdminState | Extract<SuccessorCheckResult, { kind: "unresponsive" }>> {
  const [identity, overrides] = await Promise.all([
    new AdminReader(admin, predecessor).fetchParsed("/server_info", parseServerInfo),
    readRuntimeOverrides(admin, predecessor, adminLayer),
  ]);
  const hasFailedHealth = identity?.state === "DRAINING";
  const changes = [
    ...[...overrides ?? []].map(([key, value]) =>
      [key, `/runtime_modify?${encodeURIComponent(key)}=${encodeURIComponent(value)}`] as const
    ),
    ...hasFailedHealth ? [["/healthcheck/fail", "/healthcheck/fail"] as const] : [],
  ];
  const [carried, lost]: [string[], string[]] = [[], []];
  for (const [name, target] of changes) {
    const result = await admin.request(successor.admin, successor.pid, "POST", target);
    if (result.kind === "none") return { kind: "unresponsive", detail: result.detail };
    (result.status === 200 ? carried : lost).push(name);
  }
  const unknown = [...identity ? [] : ["/healthcheck/fail"], ...overrides ? [] : ["/runtime_modify"]];
  return { kind: "carried", hasFailedHealth: carried.includes("/healthcheck/fail"), carried, lost, unknown };
}
