/**
 * Tests parsing the spec of an EnvoyFleet and building its status.
 *
 * @module
 */
import assert from "node:assert/strict";
import { parseFleetSpec } from "../../../lib/fleet/resource.ts";
import { buildFleetStatus, buildUnusableStatus, readPersistedState, statusSchema } from "../../../lib/fleet/status.ts";
import { parseFirstServiceStatus } from "../../../lib/fleet/status_parser.ts";
import { nextStep } from "../../../lib/fleet/next_step.ts";
import { SimulatedFleet, SPEC } from "../../support/fleet_world.ts";

const GOAL = { images: { a: "envoy:1", b: "envoy:1" }, bootstrap: "one" };

Deno.test("an EnvoyFleet spec needs only a workload, and percentages, node names and times are parsed", () => {
  const workload = { kind: "DaemonSet", name: "edge" };
  const read = parseFleetSpec({ workload: { name: "edge" } });
  assert.deepEqual(read, {
    kind: "read",
    workload,
    spec: { ...SPEC, wave: { kind: "percent", value: 25 }, deadlineMs: 900_000 },
  });
  const other = parseFleetSpec({ workload, canaryNodes: ["n1"], wave: 3, resumedAt: "2026-01-01T00:00:00Z" });
  assert.ok(other.kind === "read");
  assert.deepEqual(other.spec.canary, { kind: "named", nodes: ["n1"] });
  assert.equal(other.spec.resumedAtMs, Date.UTC(2026, 0));
  for (const wrong of [{}, { workload, wave: "0%" }, { workload, canary: 0 }, { workload, deadline: "soon" }]) {
    assert.equal(parseFleetSpec(wrong).kind, "refused", JSON.stringify(wrong));
  }
});

Deno.test("the fleet status persists the operator's state and stays the same while the fleet is unchanged", () => {
  const world = new SimulatedFleet(3, GOAL, new Map([["two", "refused" as const]]));
  world.nowMs = 1_700_000_000_000;
  world.applyOperatorStep(nextStep(world.fleet));
  world.goal = { ...GOAL, bootstrap: "two" };
  for (let pass = 0; world.memory.failures.length === 0; pass++) {
    assert.ok(pass < 50);
    world.applyOperatorStep(nextStep(world.fleet));
    world.advanceTime(1_000);
  }
  const status = buildFleetStatus(world.fleet, nextStep(world.fleet), 7, undefined);
  assert.deepEqual(statusSchema.parse(status), status);
  assert.deepEqual(readPersistedState(status), world.memory);
  assert.deepEqual([status.phase, status.nodes, status.updated, status.failed], ["Stopped", 3, 0, 1]);
  world.advanceTime(3_000);
  assert.deepEqual(buildFleetStatus(world.fleet, nextStep(world.fleet), 7, status), status);
});

Deno.test("the operator classifies an epochd status as serving, standby or busy, and reads its probation", () => {
  const epoch = { role: "newest", epoch: 3, bootstrapDigest: "d", liveForMs: 5 };
  const parseServiceStatus = (more: object) =>
    parseFirstServiceStatus({ services: { envoy: { phase: "serving", epochs: [epoch], ...more } } });
  const outcomeOf = (probation: object | undefined) => {
    const reading = parseServiceStatus({ probation });
    return reading.kind === "serves" ? reading.probation.outcome : undefined;
  };
  const failed = { outcome: "failed", why: "5xx" };
  const rolledBack = { ...failed, rollback: { kind: "done", epoch: 3 } };
  assert.deepEqual(
    [undefined, { outcome: "running" }, { outcome: "new" }, { ...failed, rollback: { kind: "pending" } }, rolledBack]
      .map(outcomeOf),
    ["none", "running", "unknown", "failed", "rolled_back"],
  );
  assert.ok("probationFailure" in parseServiceStatus({ phase: "standing_by", probation: rolledBack }));
  const refused = [
    { refusal: { name: "probation_failed", detail: "5xx" }, bootstrapDigest: "x", rolledBackFile: "/envoy.yaml" },
    { refusal: { name: "bootstrap_invalid", detail: "y" }, agoMs: 50, isCurrent: false },
    { refusal: { name: "control_plane_unreachable", detail: "z" }, bootstrapDigest: "y", agoMs: 50 },
  ];
  const reading = parseServiceStatus({ refused });
  assert.deepEqual("refusals" in reading && reading.refusals, [{
    name: "probation_failed",
    detail: "5xx",
    isRolledBack: true,
    bootstrap: "x",
    mark: undefined,
  }]);
  const standby = parseServiceStatus({ phase: "standing_by", step: "unable", note: "why", epochs: [] });
  assert.deepEqual(standby, { kind: "standby_began", able: "no", refusals: [{ detail: "why" }] });
  const unknown = parseServiceStatus({ phase: "standing_by", step: "unknown", note: "why", epochs: [] });
  assert.deepEqual(unknown, { kind: "standby_began", able: "unknown", whyUnknown: "why", refusals: [] });
  const old = { ...epoch, role: "predecessor" };
  assert.ok("isDraining" in parseServiceStatus({ phase: "standing_by", step: "able", epochs: [old] }));
  assert.ok("isOtherSlotDraining" in parseServiceStatus({ draining: [{ epoch: 0 }] }));
  assert.ok(!("isOtherSlotDraining" in parseServiceStatus({ draining: [{ epoch: 0, pid: 7 }] })));
  assert.equal(parseServiceStatus({ phase: "starting" }).kind, "busy");
  assert.equal(parseFirstServiceStatus({}).kind, "silent");
});

Deno.test("an unresponsive node is shown in the fleet status and not counted as updated", () => {
  const world = new SimulatedFleet(3, GOAL, new Map());
  for (let pass = 0; pass < 10; pass++) world.applyOperatorStep(nextStep(world.fleet));
  world.nodes[1]!.unresponsive = true;
  const { phase, updated, members } = buildFleetStatus(world.fleet, nextStep(world.fleet), 1, undefined);
  assert.deepEqual([phase, updated], ["Current", 2]);
  assert.deepEqual(members?.map(({ state }) => state), ["current", "silent", "current"]);
});

Deno.test("a Ready pod whose serving slot is slow to respond is silent, and does not start a rollout", () => {
  const world = new SimulatedFleet(1, GOAL, new Map());
  for (let pass = 0; pass < 10; pass++) world.applyOperatorStep(nextStep(world.fleet));
  const pod = world.fleet.pods[0]!;
  const slotStatuses = { a: pod.slotStatuses.b, b: { kind: "silent", problem: "timeout" } } as const;
  const fleet = { ...world.fleet, pods: [{ ...pod, slotStatuses }] };
  const { phase, members } = buildFleetStatus(fleet, nextStep(fleet), 1, undefined);
  assert.deepEqual([phase, members?.[0]?.state, members?.[0]?.problem], ["Current", "silent", "timeout"]);
});

Deno.test("an unusable fleet shows the reason in a stable status and keeps the persisted state", () => {
  const proven = { bootstrap: "one" };
  const before = { phase: "Current", nodes: 3, updated: 3, failed: 0, proven };
  const status = buildUnusableStatus("the workload does not exist", 2, 0, before);
  assert.deepEqual(statusSchema.parse(status), status);
  assert.deepEqual([status.phase, status.proven, status.conditions?.[0]?.message], [
    "Unusable",
    proven,
    "the workload does not exist",
  ]);
  assert.deepEqual(buildUnusableStatus("the workload does not exist", 2, 60_000, status), status);
  assert.equal(buildUnusableStatus("the workload does not exist", 2, 0, undefined).nodes, 0);
});

Deno.test("a pod whose status has an invalid value counts as unresponsive", () => {
  const epoch = { role: "newest", epoch: 3, bootstrapDigest: "d", liveForMs: 5 };
  const epochs = (more: object) => ({ epochs: [{ ...epoch, ...more }] });
  for (
    const wrong of [
      ...[1e300, -1, "5", null].map((liveForMs) => epochs({ liveForMs })),
      ...[1e300, 0.5, -1, {}].map((epoch) => epochs({ epoch })),
      ...[7, undefined, "d".repeat(200)].map((bootstrapDigest) => epochs({ bootstrapDigest })),
      epochs({ version: "1".repeat(1e6) }),
      { epochs: [null] },
      { epochs: 3 },
      { refused: [null] },
      { probation: null },
      { phase: { toString: 1 } },
    ]
  ) {
    const reading = parseFirstServiceStatus({ services: { envoy: { phase: "serving", epochs: [epoch], ...wrong } } });
    assert.match(reading.kind === "silent" ? reading.problem : reading.kind, /^its status is invalid: /);
  }
  for (const status of [null, 7, [], { services: { envoy: null } }]) {
    assert.equal(parseFirstServiceStatus(status).kind, "silent");
  }
});

Deno.test("long text in a pod's status is truncated", () => {
  const refused = [{ refusal: { name: "bootstrap_invalid", detail: "x".repeat(1e6) } }];
  const reading = parseFirstServiceStatus({ services: { envoy: { phase: "starting", epochs: [], refused } } });
  assert.equal(reading.kind === "busy" && reading.refusals[0]!.detail.length, 500);
});
