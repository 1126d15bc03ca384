import { describeResource, findLacking, findUnexplained, type Unexplained } from "../../core/handoff/comparison.ts";
import type { SuccessorCheckResult } from "../../core/model/event.ts";
import type { EnvoyEndpoint, SuccessorCheck } from "../../runtime/service/ports.ts";
import type { EnvoyAdmin } from "../envoy/admin.ts";
import { AdminReader } from "./admin_reader.ts";
import { readLoadedResources } from "./loaded_resources.ts";
import { readResourceOrigins } from "./resource_origins.ts";
import { carryAdminState } from "./admin_state.ts";

/** The interval at which both Envoys are read again while a difference may still go away. */
const POLL_MS = 100;

/** Compares a LIVE successor with its predecessor through their admin interfaces. */
export class AdminSuccessorCheck implements SuccessorCheck {
  constructor(private readonly admin: Pick<EnvoyAdmin, "request">) {}

  async compare(predecessor: EnvoyEndpoint, successor: EnvoyEndpoint): Promise<SuccessorCheckResult> {
    const [before, after] = [new AdminReader(this.admin, predecessor), new AdminReader(this.admin, successor)];
    const missing = await findMissing(before, after);
    if (after.isSilent) return { kind: "unresponsive", detail: after.problem ?? "" };
    if (missing.length > 0) return { kind: "incomplete", missing };
    if (before.problem !== undefined) return { kind: "unknown", why: `the predecessor: ${before.problem}` };
    return after.problem === undefined ? { kind: "complete" } : { kind: "unknown", why: after.problem };
  }

  carryAdminState(predecessor: EnvoyEndpoint, successor: EnvoyEndpoint, adminLayer: number | undefined) {
    return carryAdminState(this.admin, predecessor, successor, adminLayer);
  }
}

/**
 * Describes the resources that the successor lacks without an explanation. Each was lacking in at least two readings,
 * so one that the control plane has just removed from the predecessor, or has just added to it, does not count.
 */
async function findMissing(before: AdminReader, after: AdminReader): Promise<readonly string[]> {
  const startedAtMs = performance.now();
  const compare = async () => {
    const [old, current] = await Promise.all([readLoadedResources(before), readLoadedResources(after)]);
    return { lacking: findLacking(old, current), old, current };
  };
  const { lacking, old, current } = await compare();
  if (lacking.length === 0) return [];
  const origins = await Promise.all([
    readResourceOrigins(before),
    readResourceOrigins(after, new Set(lacking.map(({ kind }) => kind))),
  ]);
  if (origins[0] === undefined || origins[1] === undefined) return [];
  const unchecked = [...current.clusters ?? []].filter(([, hosts]) => hosts === "pending")
    .map(([name]) => describeResource({ kind: "hosts", name }));
  const loading = new Set([...origins[1].loading, ...unchecked]);
  let suspects: readonly Unexplained[] = findUnexplained(lacking, origins[0], { ...origins[1], loading });
  while (suspects.length > 0) {
    const elapsedMs = performance.now() - startedAtMs;
    const stillLacking = new Set((await compare()).lacking.map(describeResource));
    suspects = suspects.filter(({ resource }) => stillLacking.has(describeResource(resource)));
    if (suspects.length === 0 || suspects.some(({ graceMs }) => graceMs <= elapsedMs)) break;
    await new Promise((resolve) => setTimeout(resolve, POLL_MS));
  }
  return suspects.map(({ resource }) => {
    const address = old.listeners?.find(({ name }) => resource.kind === "listener" && name === resource.name)?.address;
    return address === undefined ? describeResource(resource) : `${describeResource(resource)} (${address})`;
  });
}
