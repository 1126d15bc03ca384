/**
 * Tests fleet rollouts step by step: what the operator does next and what it waits for.
 *
 * @module
 */
import assert from "node:assert/strict";
import type { NodeProbation } from "../../../lib/fleet/model.ts";
import { computeNextActionForPod } from "../../../lib/fleet/progress.ts";
import { nextStep, predictFleetAfter } from "../../../lib/fleet/next_step.ts";
import { buildFleetStatus } from "../../../lib/fleet/status.ts";
import { type Flaw, formatOperatorStep, SimulatedFleet, SPEC } from "../../support/fleet_world.ts";

const OLD = { images: { a: "envoy:1", b: "envoy:1" }, bootstrap: "one" };
const NEW_IMAGES = { a: "envoy:2", b: "envoy:2" };

function createStableFleet(count: number, flaws: Readonly<Record<string, Flaw>> = {}): SimulatedFleet {
  const world = new SimulatedFleet(count, OLD, new Map(Object.entries(flaws)));
  runUntilIdle(world);
  assert.deepEqual(world.memory.proven, OLD);
  return world;
}

/** Runs the rollout until it is idle and returns one line per step. Consecutive identical steps are listed once. */
function runUntilIdle(world: SimulatedFleet, maxSteps = 500): string[] {
  const lines: string[] = [];
  let idleMs = 0;
  for (let steps = 0; idleMs < 2 * SPEC.deadlineMs; steps++) {
    assert.ok(steps < maxSteps, `still not idle after ${maxSteps} steps: ${lines.slice(-5).join("; ")}`);
    const step = nextStep(world.fleet);
    const text = formatOperatorStep(step);
    if (text !== lines.at(-1)) lines.push(text);
    world.applyOperatorStep(step);
    if (step.kind === "wait") {
      world.advanceTime(10_000);
      idleMs += 10_000;
    } else idleMs = 0;
  }
  return lines;
}

Deno.test("a bootstrap rolls out to one canary, and after its probation to two nodes at a time", () => {
  const world = createStableFleet(4);
  world.goal = { ...OLD, bootstrap: "two" };
  assert.deepEqual(runUntilIdle(world), [
    "pod-node1 approve two,one",
    "wait for epochd to load the bootstrap (pod-node1)",
    "wait for the probation to end (pod-node1)",
    "pod-node1 arrive",
    "pod-node2 approve two,one",
    "pod-node3 approve two,one",
    "wait for epochd to load the bootstrap (pod-node2)",
    "wait for the probation to end (pod-node2)",
    "pod-node2 arrive",
    "pod-node3 arrive",
    "pod-node4 approve two,one",
    "wait for epochd to load the bootstrap (pod-node4)",
    "wait for the probation to end (pod-node4)",
    "pod-node4 arrive",
    "new pods start with two",
    "proven",
    "wait for a change",
  ]);
});

Deno.test("a bootstrap that fails its probation is rolled back on the canary and never reaches the other nodes", () => {
  const world = createStableFleet(4, { two: "bad_traffic" });
  world.goal = { ...OLD, bootstrap: "two" };
  assert.deepEqual(runUntilIdle(world), [
    "pod-node1 approve two,one",
    "wait for epochd to load the bootstrap (pod-node1)",
    "wait for the probation to end (pod-node1)",
    "pod-node1 failed: ProbationFailed: 40 % 5xx, 0 % before",
    "pod-node1 approve one",
    "pod-node1 forget bootstrap",
    "wait for a new target or a resume",
  ]);
  assert.deepEqual([...world.exposed.get("two")!], ["node1"]);
  world.goal = OLD;
  assert.deepEqual(runUntilIdle(world), ["wait for a change"]);
  world.goal = { ...OLD, bootstrap: "three" };
  assert.equal(runUntilIdle(world).at(-2), "proven");
});

Deno.test("resuming retries a rolled-back bootstrap on the same node, and stops again if it is still bad", () => {
  const flaws = new Map<string, Flaw>([["two", "bad_traffic"]]);
  const world = new SimulatedFleet(3, OLD, flaws);
  runUntilIdle(world);
  world.goal = { ...OLD, bootstrap: "two" };
  runUntilIdle(world);
  const resume = () => {
    world.nowMs += 1_000;
    world.spec = { ...SPEC, resumedAtMs: world.nowMs };
    return runUntilIdle(world);
  };
  const again = resume();
  assert.equal(again[0], `pod-node1 approve two@${world.spec.resumedAtMs},one`);
  assert.ok(again.includes("pod-node1 failed: ProbationFailed: 40 % 5xx, 0 % before"), again.join("\n"));
  assert.deepEqual([...world.exposed.get("two")!], ["node1"]);
  // Remove the cause of the 5xx responses that stopped the rollout, as if a broken upstream had been fixed.
  flaws.clear();
  assert.equal(resume().at(-2), "proven");
  assert.deepEqual(world.nodes.map(({ bootstrap }) => bootstrap), ["two", "two", "two"]);
});

Deno.test("a new pod starts with the fleet's last proven bootstrap and gets a change only through the rollout", () => {
  const world = createStableFleet(4, { bad: "bad_traffic" });
  world.goal = { ...OLD, bootstrap: "bad" };
  runUntilIdle(world);
  for (const at of [0, 3]) world.recreatePod(at);
  assert.deepEqual(runUntilIdle(world), [
    "pod-node1 approve one",
    "pod-node4 approve one",
    "wait for a new target or a resume",
  ]);
  assert.deepEqual([...world.exposed.get("bad")!], ["node1"]);
  world.goal = { ...OLD, bootstrap: "two" };
  world.recreatePod(3);
  assert.equal(world.nodes[3]!.bootstrap, "one");
  assert.equal(runUntilIdle(world).at(-2), "proven");
  assert.equal(world.forNewPods, "two");
});

/** Returns the phase and the nodes' states after all pods got new names, as their replacements do. */
function describeWithRenamedPods({ fleet }: SimulatedFleet, count = fleet.pods.length): readonly string[] {
  const renamed = { ...fleet, pods: fleet.pods.slice(0, count).map((pod) => ({ ...pod, name: `${pod.name}-new` })) };
  const step = nextStep(renamed);
  assert.equal(formatOperatorStep(step), "wait for a new target or a resume");
  const { phase, members } = buildFleetStatus(renamed, step, 1, undefined);
  return [phase, ...members!.map(({ state }) => state)];
}

for (const change of [{ bootstrap: "two" }, { images: NEW_IMAGES }]) {
  const [aspect] = Object.keys(change);
  Deno.test(`new pods that start with the failed ${aspect} are not current, and do not complete the rollout`, () => {
    const world = createStableFleet(2, { "two": "bad_traffic", "envoy:2": "bad_traffic" });
    world.goal = { ...OLD, ...change };
    runUntilIdle(world);
    world.forNewPods = undefined;
    for (const at of [0, 1]) {
      world.recreatePod(at);
      world.nodes[at]!.approved = ["one"];
    }
    world.forNewPods = "one";
    assert.deepEqual(describeWithRenamedPods(world), ["Stopped", "failed", "failed"]);
  });
}

Deno.test("an aborted image is not proven when all pods are replaced", () => {
  const world = createStableFleet(1);
  world.goal = { ...OLD, images: NEW_IMAGES };
  world.spec = { ...SPEC, abort: true };
  world.recreatePod(0);
  assert.equal(runUntilIdle(world).at(-1), "wait for a new target or a resume");
  assert.deepEqual(world.memory.proven, OLD);
});

function createFleetWithFailedImage(): SimulatedFleet {
  const world = createStableFleet(2, { "envoy:2": "bad_traffic" });
  world.goal = { ...OLD, images: NEW_IMAGES };
  runUntilIdle(world);
  return world;
}

Deno.test("no pod is recreated from a template whose image has failed or was undone", () => {
  const { fleet } = createFleetWithFailedImage();
  const pods = fleet.pods.map((pod) => ({ ...pod, differences: ["metadata.labels"] }));
  const getStep = (spec: Partial<typeof SPEC>) =>
    formatOperatorStep(
      nextStep({ ...fleet, pods, goal: { ...fleet.goal, template: "t" }, spec: { ...SPEC, recreate: true, ...spec } }),
    );
  assert.match(getStep({}), /^wait/);
  assert.match(getStep({ undo: true }), /^wait/);
  assert.equal(getStep({ resumedAtMs: fleet.nowMs }), "pod-node1 delete");
});

Deno.test("a node with a failed image stays failed while a bootstrap is rolled out", () => {
  const world = createFleetWithFailedImage();
  world.recreatePod(1);
  world.goal = { ...world.goal, bootstrap: "two" };
  const { target, members } = buildFleetStatus(world.fleet, nextStep(world.fleet), 1, undefined);
  assert.deepEqual([target, members![1]!.state], ["bootstrap:two", "failed"]);
});

Deno.test("deleting the only pod in which a bootstrap has failed does not publish that bootstrap", () => {
  const world = createStableFleet(2);
  world.goal = { ...OLD, bootstrap: "two" };
  while (world.fleet.pods[0]!.changeMarkers.bootstrap?.arrived !== true) {
    world.applyOperatorStep(nextStep(world.fleet));
    world.advanceTime(10_000);
  }
  world.nodes[1]!.refused.push({ bootstrap: "two", detail: "address_in_use" });
  runUntilIdle(world);
  assert.deepEqual(describeWithRenamedPods(world, 1), ["Stopped", "held"]);
});

Deno.test("a new image goes to the standby slot, which takes over, and then to the other slot", () => {
  const world = createStableFleet(1);
  world.goal = { ...OLD, images: NEW_IMAGES };
  assert.deepEqual(runUntilIdle(world), [
    "pod-node1 pull envoy:2",
    "pod-node1 set_image b envoy:2",
    "pod-node1 activate b",
    "wait for slot b to take over (pod-node1)",
    "wait for the probation to end (pod-node1)",
    "pod-node1 set_image a envoy:2",
    "pod-node1 arrive",
    "proven",
    "wait for a change",
  ]);
});

for (
  const [flaw, failure, back] of [
    ["no_image", "ImageNotPulled: ErrImagePull", []],
    ["unable", "SlotUnable: slot b cannot take over: run epochd status in that container for the reason", [
      "pod-node1 set_image b envoy:1",
    ]],
    ["bad_traffic", "ProbationFailed: 40 % 5xx", ["pod-node1 activate a", "pod-node1 set_image b envoy:1"]],
    ["no_traffic", "ProbationUnknown: timed out waiting for a probation that passes: no traffic", [
      "pod-node1 activate a",
      "wait for a new target or a resume",
      "pod-node1 set_image b envoy:1",
    ]],
  ] as const
) {
  Deno.test(`a failed image (${flaw}) is rolled back on the first node, and no other node starts`, () => {
    const world = createStableFleet(3, { "envoy:2": flaw });
    world.goal = { ...OLD, images: NEW_IMAGES };
    const lines = runUntilIdle(world);
    const at = lines.findIndex((line) => line.includes("failed"));
    assert.equal(lines[at], `pod-node1 failed: ${failure}`);
    assert.deepEqual(lines.slice(at + 1), [
      ...back,
      "pod-node1 forget images",
      "wait for a new target or a resume",
    ]);
    assert.deepEqual(world.nodes.map(({ images }) => images), [OLD.images, OLD.images, OLD.images]);
    assert.equal(world.nodes[0]!.serving, "a");
  });
}

for (
  const [when, change, waitMs, approved] of [
    ["a bootstrap before the deadline", { bootstrap: "two" }, SPEC.deadlineMs / 2, "two@MARK,one"],
    ["a bootstrap after the deadline", { bootstrap: "two" }, SPEC.deadlineMs * 2, "two@MARK,one"],
    ["an image before the deadline", { images: NEW_IMAGES }, SPEC.deadlineMs / 2, "one@MARK"],
  ] as const
) {
  Deno.test(`a resume asks once to repeat the undecided probation of ${when}`, () => {
    const world = createStableFleet(2, { "two": "no_traffic", "envoy:2": "no_traffic" });
    world.goal = { ...OLD, ...change };
    for (const endMs = world.nowMs + waitMs; world.nowMs < endMs; world.advanceTime(1_000)) {
      world.applyOperatorStep(nextStep(world.fleet));
    }
    world.spec = { ...SPEC, resumedAtMs: world.nowMs };
    assert.deepEqual(runUntilIdle(world).slice(0, 2), [
      `pod-node1 approve ${approved.replace("MARK", `${world.spec.resumedAtMs}`)}`,
      "wait for a probation that passes: no traffic (pod-node1)",
    ]);
  });
}

Deno.test("a takeover that the node has rolled back is tried again only after a resume", () => {
  const flaws = new Map<string, Flaw>([["envoy:2", "bad_traffic"]]);
  const world = new SimulatedFleet(2, OLD, flaws);
  runUntilIdle(world);
  world.goal = { ...OLD, images: NEW_IMAGES };
  assert.deepEqual(runUntilIdle(world).filter((line) => line.includes("activate b")), ["pod-node1 activate b"]);
  flaws.clear();
  world.spec = { ...SPEC, resumedAtMs: world.nowMs };
  assert.equal(runUntilIdle(world).at(-2), "proven");
});

Deno.test("a failed bootstrap that is reverted and then edited in again stays unapproved", () => {
  const world = createStableFleet(2, { two: "bad_traffic" });
  world.goal = { ...OLD, bootstrap: "two" };
  while (world.memory.failures.length === 0) {
    world.applyOperatorStep(nextStep(world.fleet));
    world.advanceTime(10_000);
  }
  world.goal = OLD;
  assert.deepEqual(runUntilIdle(world), ["pod-node1 approve one", "wait for a change"]);
  world.goal = { ...OLD, bootstrap: "two" };
  world.advanceTime(1_000);
  assert.deepEqual(world.nodes.map(({ bootstrap }) => bootstrap), ["one", "one"]);
});

Deno.test("an unknown probation stops nothing while no change is rolled out", () => {
  const world = createStableFleet(2, { one: "no_traffic" });
  assert.deepEqual([runUntilIdle(world), world.memory.failures], [["wait for a change"], []]);
});

Deno.test("the pods of a new fleet need not pass the probation of their first start", () => {
  const { fleet } = new SimulatedFleet(1, OLD, new Map());
  const stepAfter = (probation: NodeProbation) => {
    const pods = fleet.pods.map((pod) => ({
      ...pod,
      slotStatuses: { ...pod.slotStatuses, a: { ...pod.slotStatuses.a!, probation } },
      changeMarkers: { bootstrap: { target: "bootstrap:one", sinceMs: 0, arrived: false } },
    }));
    return formatOperatorStep(nextStep({ ...fleet, pods }));
  };
  assert.equal(stepAfter({ outcome: "unknown", why: "no traffic", isFirstStart: true }), "pod-node1 arrive");
  assert.match(stepAfter({ outcome: "unknown", why: "no traffic" }), /^wait for a probation that passes/);
});

Deno.test("recreating pods deletes them in waves, and a missing pod counts as in progress", () => {
  const { fleet } = createStableFleet(4);
  const goal = { ...OLD, template: "new" };
  const reconcile = (pods: Readonly<Record<string, "old" | "ends" | "starts" | "new">>) => {
    const all = fleet.pods.filter(({ name }) => name in pods).map((pod) => ({
      ...pod,
      // Only a starting pod gets a recent creation time. The others are older than any deadline.
      ...(pods[pod.name] === "starts" ? { createdAtMs: fleet.nowMs, ready: false } : {}),
      ...(pods[pod.name] === "ends" ? { terminating: true, deletionDeadlineMs: fleet.nowMs + 30_000 } : {}),
      differences: ["old", "ends"].includes(pods[pod.name]!) ? ["containers[ready].image"] : [],
    }));
    return formatOperatorStep(nextStep({ ...fleet, goal, pods: all, nodesWithoutPod: 4 - all.length }));
  };
  const old = { "pod-node2": "old", "pod-node3": "old", "pod-node4": "old" } as const;
  assert.equal(reconcile({ "pod-node1": "old", ...old }), "pod-node1 delete");
  assert.equal(reconcile({ "pod-node1": "ends", ...old }), "wait for the old pod to terminate (pod-node1)");
  assert.match(reconcile(old), /^wait/);
  assert.equal(reconcile({ "pod-node1": "starts", ...old }), "wait for the new pod to be Ready (pod-node1)");
  assert.equal(reconcile({ "pod-node1": "new", ...old }), "pod-node2 delete");
  assert.equal(reconcile({ "pod-node1": "new", "pod-node3": "old", "pod-node4": "old" }), "pod-node3 delete");
  assert.match(reconcile({ "pod-node1": "new", "pod-node4": "old" }), /^wait/);
  assert.equal(
    reconcile({ "pod-node1": "new", "pod-node2": "new", "pod-node3": "new", "pod-node4": "new" }),
    "wait for a change",
  );
});

Deno.test("resuming after a failed image pull pulls the image again", () => {
  const flaws = new Map<string, Flaw>([["envoy:2", "no_image"]]);
  const world = new SimulatedFleet(2, OLD, flaws);
  runUntilIdle(world);
  world.goal = { ...OLD, images: NEW_IMAGES };
  assert.ok(runUntilIdle(world).includes("pod-node1 failed: ImageNotPulled: ErrImagePull"));
  flaws.clear();
  world.spec = { ...SPEC, resumedAtMs: world.nowMs };
  const lines = runUntilIdle(world);
  assert.equal(lines[0], "pod-node1 pull envoy:2");
  assert.ok(lines.includes("proven"));
});

Deno.test("a resume with the same timestamp as the failure takes effect", () => {
  const world = createStableFleet(2, { two: "refused" });
  world.goal = { ...OLD, bootstrap: "two" };
  runUntilIdle(world);
  world.spec = { ...SPEC, resumedAtMs: world.memory.failures.at(-1)!.atMs };
  assert.notEqual(nextStep(world.fleet).kind, "wait");
});

Deno.test("a paused rollout finishes the nodes in progress and starts no others until it is resumed", () => {
  const world = createStableFleet(3);
  world.goal = { ...OLD, bootstrap: "two" };
  world.applyOperatorStep(nextStep(world.fleet));
  world.spec = { ...SPEC, paused: true };
  assert.deepEqual(runUntilIdle(world).slice(-2), ["pod-node1 arrive", "wait for a resume"]);
  world.spec = SPEC;
  assert.equal(runUntilIdle(world).at(-2), "proven");
});

Deno.test("abort rolls back only the nodes in progress, and undo also rolls back the finished ones", () => {
  const world = createStableFleet(3);
  world.goal = { ...OLD, images: NEW_IMAGES };
  while (world.nodes[1]!.serving === "a") {
    const step = nextStep(world.fleet);
    world.applyOperatorStep(step);
    if (step.kind === "wait") world.advanceTime(10_000);
  }
  world.spec = { ...SPEC, abort: true };
  runUntilIdle(world);
  assert.deepEqual(world.nodes.map(({ images }) => images), [NEW_IMAGES, OLD.images, OLD.images]);
  world.spec = { ...SPEC, undo: true };
  runUntilIdle(world);
  assert.deepEqual(world.nodes.map(({ images }) => images), [OLD.images, OLD.images, OLD.images]);
});

Deno.test("an unresponsive node stops the rollout at the deadline only if it was in progress", () => {
  const world = createStableFleet(3);
  world.nodes[2]!.unresponsive = true;
  world.goal = { ...OLD, bootstrap: "two" };
  assert.ok(runUntilIdle(world).includes("proven"));
  world.nodes[2]!.unresponsive = false;
  assert.deepEqual(runUntilIdle(world).slice(0, 1), ["wait for epochd to load the bootstrap (pod-node3)"]);
  assert.deepEqual(world.nodes.map(({ bootstrap }) => bootstrap), ["two", "two", "two"]);
  world.goal = { ...OLD, bootstrap: "three" };
  world.applyOperatorStep(nextStep(world.fleet));
  world.nodes[0]!.unresponsive = true;
  const lines = runUntilIdle(world);
  assert.match(lines.find((line) => line.includes("failed")) ?? "", /pod-node1 failed: DeadlineExceeded/);
  assert.deepEqual(world.exposed.get("three"), undefined);
  world.nodes[0]!.unresponsive = false;
  world.spec = { ...SPEC, resumedAtMs: world.nowMs };
  assert.ok(runUntilIdle(world).includes("proven"));
});

Deno.test("after a resume the rollout skips an unresponsive node, which catches up when it returns", () => {
  const world = createStableFleet(3);
  world.goal = { ...OLD, bootstrap: "two" };
  world.applyOperatorStep(nextStep(world.fleet));
  const [gone] = world.nodes as [typeof world.nodes[number]];
  gone.unresponsive = true;
  assert.ok(
    runUntilIdle(world).includes(
      "pod-node1 failed: DeadlineExceeded: timed out waiting for a response from its epochd",
    ),
  );
  world.spec = { ...SPEC, resumedAtMs: world.nowMs };
  const lines = runUntilIdle(world);
  assert.equal(lines[0], "pod-node1 forget bootstrap");
  assert.ok(lines.includes("proven"));
  assert.deepEqual(world.nodes.map(({ bootstrap }) => bootstrap), ["one", "two", "two"]);
  gone.unresponsive = false;
  assert.ok(!runUntilIdle(world).some((line) => line.includes("failed")));
  assert.equal(gone.bootstrap, "two");
});

Deno.test("the operator changes nothing while no epochd responds", () => {
  const world = new SimulatedFleet(2, OLD, new Map());
  for (const node of world.nodes) Object.assign(node, { unresponsive: true, isReady: true });
  assert.deepEqual(runUntilIdle(world), ["wait for unreachable epochd instances"]);
  for (const node of world.nodes) node.isReady = false;
  assert.deepEqual(runUntilIdle(world), ["wait for unreachable epochd instances"]);
});

Deno.test("a bootstrap edited during an image rollout goes first, so no slot takes over with an unproven bootstrap", () => {
  const world = createStableFleet(2, { bad: "bad_traffic" });
  world.goal = { ...OLD, images: NEW_IMAGES };
  world.applyOperatorStep(nextStep(world.fleet));
  world.goal = { images: NEW_IMAGES, bootstrap: "bad" };
  assert.ok(!runUntilIdle(world).some((line) => line.includes("activate")));
  assert.equal(world.exposed.get("bad")?.size, 1);
  world.goal = { images: NEW_IMAGES, bootstrap: "three" };
  assert.ok(runUntilIdle(world).includes("proven"));
  assert.deepEqual(world.nodes.map(({ images }) => images), [NEW_IMAGES, NEW_IMAGES]);
});

Deno.test("all nodes of a wave start in one reconcile pass, and never more than the wave size", () => {
  const world = createStableFleet(8);
  world.goal = { ...OLD, bootstrap: "two" };
  const reconcile = () => {
    const begun: string[] = [];
    let fleet: ReturnType<typeof predictFleetAfter> = world.fleet;
    while (fleet !== undefined) {
      const step = nextStep(fleet);
      world.applyOperatorStep(step);
      if (step.kind === "change" && step.mark?.arrived === false) begun.push(step.pod);
      fleet = predictFleetAfter(fleet, step);
    }
    world.advanceTime(60_000);
    return begun;
  };
  assert.deepEqual([reconcile(), reconcile(), reconcile()], [["pod-node1"], [], ["pod-node2", "pod-node3"]]);
});

Deno.test("an unusable standby in an unchanged pod blocks the rollout only until it recovers", () => {
  const world = createStableFleet(2);
  const { fleet } = world;
  const b = { kind: "standby_began", able: "no", refusals: [{ detail: "a typo" }] } as const;
  // The ConfigMap has been fixed, but kubelet has not yet updated the pods.
  const step = nextStep({
    ...fleet,
    pods: fleet.pods.map((pod) => ({ ...pod, slotStatuses: { ...pod.slotStatuses, b } })),
  });
  assert.equal(formatOperatorStep(step), "wait for a usable standby: slot b cannot take over: a typo (pod-node1)");
  world.applyOperatorStep(step);
  assert.deepEqual(runUntilIdle(world), ["wait for a change"]);
});

for (
  const [able, wait] of [
    ["no", "a usable standby: slot b cannot take over: run epochd status in that container for the reason"],
    ["unknown", "slot b to stand by"],
  ] as const
) {
  Deno.test(`an unchanged pod fails at the deadline if its standby's result is "${able}", until it recovers`, () => {
    const world = createStableFleet(2);
    const sinceMs = world.nowMs;
    world.nodes[1]!.standbyAble = able;
    assert.deepEqual(runUntilIdle(world).slice(0, 2), [
      `wait for ${wait} (pod-node2)`,
      `pod-node2 failed: SlotUnable: timed out waiting for ${wait}`,
    ]);
    assert.deepEqual(world.memory.failures.map(({ atMs }) => atMs), [sinceMs + SPEC.deadlineMs]);
    world.nodes[1]!.standbyAble = undefined;
    runUntilIdle(world);
    assert.deepEqual(world.memory, { proven: OLD, failures: [] });
  });
}

Deno.test("the deadline of a blocked pod starts again after a recovery, and does not run during a pause", () => {
  const world = createStableFleet(1);
  const waitWith = (able: "no" | undefined, ms: number) => {
    world.nodes[0]!.standbyAble = able;
    world.applyOperatorStep(nextStep(world.fleet));
    world.advanceTime(ms);
    return nextStep(world.fleet).kind;
  };
  assert.equal(waitWith("no", SPEC.deadlineMs - 1), "wait");
  assert.equal(waitWith(undefined, 1), "wait");
  assert.equal(waitWith("no", SPEC.deadlineMs - 1), "wait");
  world.spec = { ...SPEC, paused: true };
  assert.equal(waitWith("no", SPEC.deadlineMs), "wait");
  world.spec = SPEC;
  assert.equal(waitWith("no", SPEC.deadlineMs), "fail");
});

Deno.test("a standby whose result is unknown is never asked to take over, and fails at the deadline", () => {
  const world = createStableFleet(1);
  world.goal = { ...OLD, images: NEW_IMAGES };
  world.nodes[0]!.standbyAble = "unknown";
  assert.deepEqual(runUntilIdle(world).slice(2, 5), [
    "wait for slot b to stand by (pod-node1)",
    "pod-node1 failed: SlotUnable: timed out waiting for slot b to stand by",
    "pod-node1 set_image b envoy:1",
  ]);
  assert.equal(world.exposed.get("envoy:2"), undefined);
});

Deno.test("an abort fails at the deadline if the slot with the old image cannot take over again", () => {
  const world = createStableFleet(1);
  world.goal = { ...OLD, images: NEW_IMAGES };
  for (let pass = 0; world.nodes[0]!.serving === "a"; pass++) {
    assert.ok(pass < 50);
    world.applyOperatorStep(nextStep(world.fleet));
    world.advanceTime(1_000);
  }
  world.nodes[0]!.standbyAble = "no";
  world.spec = { ...SPEC, abort: true };
  assert.match(runUntilIdle(world)[1]!, /^pod-node1 failed: SlotUnable: timed out rolling back: slot a cannot take/);
});

Deno.test("a slot gets a new image only after its epochs have drained", () => {
  const pod = { ...createStableFleet(1).fleet.pods[0]!, images: { a: "new", b: "old" } };
  const { a } = pod.slotStatuses;
  assert.ok(a?.kind === "serves");
  const next = (slotStatuses: typeof pod.slotStatuses) =>
    computeNextActionForPod({ ...pod, slotStatuses }, "images", { images: { a: "new", b: "new" } }, "none", []);
  const standby = { kind: "standby_began", able: "yes", refusals: [] } as const;
  const waiting = { kind: "wait", for: "the epochs of slot b to drain" };
  assert.deepEqual(next({ a, b: { ...standby, isDraining: true } }), waiting);
  assert.deepEqual(next({ a, b: { kind: "busy", phase: "superseded", refusals: [] } }), waiting);
  assert.deepEqual(next({ a: { ...a, isOtherSlotDraining: true }, b: { kind: "silent", problem: "" } }), waiting);
  assert.deepEqual(next({ a, b: standby }), { kind: "act", action: { kind: "set_image", slot: "b", image: "new" } });
});

/**
 * Makes the node at index `at` run the new bootstrap without approval, as after a SIGHUP, and report it as LIVE for
 * `liveForMs`.
 */
function forceNodeToTargetBootstrap(world: SimulatedFleet, at: number, liveForMs = 1_000_000): void {
  Object.assign(world.nodes[at]!, { bootstrap: world.goal.bootstrap, liveAtMs: world.nowMs - liveForMs });
}

Deno.test("a node that took a change without approval does not count as the canary", () => {
  const world = createStableFleet(5, { two: "bad_traffic" });
  world.goal = { ...OLD, bootstrap: "two" };
  forceNodeToTargetBootstrap(world, 4);
  assert.deepEqual(runUntilIdle(world).filter((line) => line.includes("approve two")), ["pod-node1 approve two,one"]);
});

Deno.test("a named canary that took a change without approval must still pass its checks", () => {
  const world = createStableFleet(4);
  world.spec = { ...SPEC, canary: { kind: "named", nodes: ["node3"] } };
  world.goal = { ...OLD, bootstrap: "two" };
  forceNodeToTargetBootstrap(world, 2, 0);
  assert.deepEqual(runUntilIdle(world).slice(0, 5), [
    "pod-node3 check",
    "wait for the probation to end (pod-node3)",
    "pod-node3 arrive",
    "pod-node1 approve two,one",
    "pod-node2 approve two,one",
  ]);
});
