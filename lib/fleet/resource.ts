/**
 * The schema of an EnvoyFleet's `spec`, from which the CRD is generated, and its parser.
 *
 * @module
 */

import * as z from "zod";
import { durationPattern, parseDurationMs } from "../base/duration.ts";
import type { FleetSpec, NodeCount } from "./model.ts";

export const GROUP = "epochd.dev";
export const VERSION = "v1alpha1";
export const PLURAL = "envoyfleets";
export const KIND = "EnvoyFleet";

/** Schema for a count or a percentage. `intOrString` makes the generated CRD use Kubernetes' IntOrString type. */
const nodeCount = (description: string) =>
  z.union([z.int().min(1), z.string().regex(/^([1-9][0-9]?|100)%$/)]).meta({ description, intOrString: true });
const duration = (description: string) => z.string().max(20).regex(durationPattern).meta({ description });

/**
 * The fields that `epochd fleet` patches in. They have no default, because `helm upgrade --force` removes them, and
 * that must not resume a rollout.
 */
export const controlsSchema = z.object({
  paused: z.boolean().describe("start no more nodes; nodes in progress finish"),
  abort: z.boolean().describe("start no more nodes; nodes in progress roll back"),
  undo: z.boolean().describe("roll all nodes back to the last proven images"),
  resumedAt: z.iso.datetime().describe("failures before this time are ignored; set it to resume a stopped rollout"),
}).partial();

export const specSchema = z.object({
  workload: z.object({
    kind: z.enum(["DaemonSet", "Deployment"]).default("DaemonSet"),
    name: z.string().min(1).max(253),
  }).describe("the workload whose pods form the fleet, in the same namespace as this resource"),
  expected: z.object({
    revision: z.string().max(128).optional().describe("the workload's epochd.dev/revision annotation"),
    images: z.array(z.object({ container: z.string().max(63), image: z.string().max(1_024) })).max(16).optional()
      .describe("images in the workload's pod template"),
    bootstrap: z.string().regex(/^[0-9a-f]{64}$/).optional().describe("SHA-256 digest of the bootstrap"),
  }).optional().describe("what the workload and its ConfigMap must contain before the fleet can be Ready"),
  canary: nodeCount("how many nodes get a change first: a number, or a percentage such as 10%").default(1),
  canaryNodes: z.array(z.string().min(1)).max(100).optional().describe(
    "names of the nodes that get a change first; overrides canary",
  ),
  wave: nodeCount("how many nodes change concurrently after the canary nodes").default("25%"),
  deadline: duration("timeout for updating one node, including probation and drain; the rollout stops if it expires")
    .default("15m"),
  recreate: z.boolean().default(false).describe(
    "delete pods, in waves, to apply template changes that cannot be patched in",
  ),
  ...controlsSchema.shape,
});

/** CEL validation rules for the CRD, each with the error message that the API server returns. */
export const specRules: readonly { readonly rule: string; readonly message: string }[] = [
  {
    rule: "!(has(self.abort) && self.abort && has(self.undo) && self.undo)",
    message: "abort and undo are mutually exclusive: undo rolls back all nodes",
  },
  { rule: "self.workload == oldSelf.workload", message: "workload is immutable: create another EnvoyFleet" },
];

export interface Workload {
  readonly kind: "DaemonSet" | "Deployment";
  readonly name: string;
}

export type ParsedSpec =
  | { readonly kind: "read"; readonly workload: Workload; readonly spec: FleetSpec }
  | { readonly kind: "refused"; readonly problem: string };

/**
 * Parses an EnvoyFleet's `spec`. The API server has validated it, but an older CRD may have accepted invalid values.
 *
 * @param controls The previous values, for those of these fields that the spec lacks.
 */
export function parseFleetSpec(value: unknown, controls: z.infer<typeof controlsSchema> = {}): ParsedSpec {
  const read = specSchema.safeParse(value);
  if (!read.success) {
    const [issue] = read.error.issues;
    return { kind: "refused", problem: `spec.${issue!.path.join(".")}: ${issue!.message}` };
  }
  const { workload, canary, canaryNodes, wave, deadline, resumedAt, ...flags } = { ...controls, ...read.data };
  const named = canaryNodes !== undefined && canaryNodes.length > 0;
  return {
    kind: "read",
    workload,
    spec: {
      ...{ paused: false, abort: false, undo: false },
      ...flags,
      canary: named ? { kind: "named", nodes: canaryNodes } : parseNodeCount(canary),
      wave: parseNodeCount(wave),
      deadlineMs: parseDurationMs(deadline)!,
      resumedAtMs: resumedAt === undefined ? 0 : Date.parse(resumedAt),
    },
  };
}

function parseNodeCount(value: number | string): NodeCount {
  return typeof value === "number"
    ? { kind: "nodes", value }
    : { kind: "percent", value: Number(value.replace("%", "")) };
}
