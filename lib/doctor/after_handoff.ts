/**
 * `epochd doctor` checks for faults that show only some time after a successful handoff.
 *
 * @module
 */

import { describeHealthCheckPauses, findHealthCheckPauses } from "../adapters/bootstrap/health_checks.ts";
import { EnvoyAdmin } from "../adapters/envoy/admin.ts";
import { queryListenerAddresses } from "../adapters/envoy/listener_addresses.ts";
import { parseBootstrap } from "../adapters/preflight/bootstrap.ts";
import { findMissingPermissions } from "../adapters/preflight/cold_start.ts";
import { AdminReader } from "../adapters/successor/admin_reader.ts";
import { readTextSync } from "../base/content.ts";
import { asObjectList } from "../base/proto_json.ts";
import { findFlagValue } from "../config/rules/envoy_args.ts";
import { type CheckedService, type CheckResult, ok, type ServingEnvoy, unknown, warn } from "./check.ts";

/**
 * Warns of health checks that pause, in the bootstrap, its CDS file, and the clusters that the serving Envoy has by
 * CDS.
 */
export async function checkHealthChecksContinue({ config, serving }: CheckedService): Promise<CheckResult> {
  const { envoyConfig, envoyArgs } = config;
  const parsed = parseBootstrap(readTextSync(envoyConfig), envoyConfig, findFlagValue(envoyArgs, "--config-yaml"));
  if (parsed.kind === "unparsed") return unknown("epochd cannot parse the bootstrap; run `epochd validate`");
  const dump = serving && await new AdminReader(new EnvoyAdmin(), toEndpoint(serving))
    .fetchDump("resource=dynamic_active_clusters&mask=cluster.name,cluster.health_checks");
  const dynamic = findHealthCheckPauses(asObjectList(dump?.map(({ cluster }) => cluster)));
  const found = describeHealthCheckPauses([...parsed.healthCheckPauses, ...dynamic], parsed.namedFiles);
  if (found !== undefined) return warn(found.problem, found.fix);
  return ok(`no health check pauses after a handoff${dump ? "" : "; clusters from a control plane were not checked"}`);
}

/**
 * Warns if the serving Envoy has a socket that it could not bind again. If none serves, the preflight applies.
 */
export async function checkColdStart({ supervisor, serving }: CheckedService): Promise<readonly CheckResult[]> {
  if (supervisor === undefined || serving === undefined) return [];
  const addresses = await queryListenerAddresses(new EnvoyAdmin(), toEndpoint(serving));
  if (addresses === undefined) return [unknown("Envoy's admin does not list its listeners")];
  const obstacles = await findMissingPermissions(addresses, { supervisor: supervisor.pid, envoy: serving.pid });
  if (obstacles.length === 0) return [ok("Envoy has the permission to bind its listeners again")];
  return obstacles.map(({ problem, fix }) => warn(`the next cold start will fail: ${problem}`, fix));
}

function toEndpoint({ pid, admin, privateAdmin = admin }: ServingEnvoy) {
  return { pid, admin: privateAdmin };
}
