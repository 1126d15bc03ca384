import assert from "node:assert/strict";
import { createRestartOutcomeMatcher, type Outcome, type WaitStage } from "../../../../lib/api/routes/outcome.ts";
import type { Fact } from "../../../../lib/core/model/fact.ts";
import { makeHandoffFacts } from "../support/fake_control.ts";

const facts = makeHandoffFacts("r1");

function collectRestartRequestOutcomes(
  until: WaitStage,
  emitted: readonly Fact[],
  service = "edge",
): readonly (Outcome | undefined)[] {
  const follow = createRestartOutcomeMatcher("edge", "r1", until);
  return emitted.map((fact, seq) => follow({ seq, service, wallMs: 0, fact }));
}

const completeHandoff = [facts.accepted, facts.began, facts.passed, facts.spawned, facts.live, facts.done];

Deno.test("a restart request has no outcome until the awaited handoff stage is reached", () => {
  assert.deepEqual(collectRestartRequestOutcomes("accepted", completeHandoff)[0], { kind: "accepted" });
  assert.deepEqual(collectRestartRequestOutcomes("live", completeHandoff.slice(0, 5)), [
    ...Array(4).fill(undefined),
    { kind: "live", from: 0, to: 1, tookMs: 300 },
  ]);
  assert.deepEqual(collectRestartRequestOutcomes("drained", completeHandoff), [
    ...Array(5).fill(undefined),
    { kind: "drained", from: 0, to: 1, tookMs: 300, drainedMs: 900 },
  ]);
});

Deno.test("with --wait=probation the outcome is the probation's result, even after the predecessor has exited", () => {
  const live = { ...facts.live, probationMs: 60_000 } as Fact;
  const collectOutcomes = (outcome: "passed" | "failed" | "unknown") =>
    collectRestartRequestOutcomes("probation", [
      live,
      facts.done,
      { kind: "probation_ended", epoch: 1, handoff: 1, requests: ["r1"], outcome, why: "3 of 900" },
    ]);
  for (const probation of ["passed", "unknown"] as const) {
    const outcome = { kind: "probation", from: 0, to: 1, probation, why: "3 of 900" };
    assert.deepEqual(collectOutcomes(probation), [undefined, undefined, outcome]);
  }
  assert.deepEqual(collectOutcomes("failed").at(-1), {
    kind: "refused",
    refusal: { name: "probation_failed", detail: "3 of 900" },
  });
  assert.deepEqual(collectRestartRequestOutcomes("live", [live]), [{ kind: "live", from: 0, to: 1, tookMs: 300 }]);
});

Deno.test("with --wait=probation a handoff without a probation, such as a rollback, ends at LIVE", () => {
  assert.deepEqual(collectRestartRequestOutcomes("probation", [facts.live]), [{
    kind: "live",
    from: 0,
    to: 1,
    tookMs: 300,
  }]);
});

Deno.test("a restart request that was coalesced with others counts as accepted", () => {
  const joined: Fact = { kind: "trigger_coalesced", source: "api", requests: ["r0", "r1"], waiting: 2 };
  assert.deepEqual(collectRestartRequestOutcomes("accepted", [joined]), [{ kind: "accepted" }]);
  assert.deepEqual(collectRestartRequestOutcomes("live", [joined]), [undefined]);
});

Deno.test("a dropped trigger or a failed handoff gives a refusal as the outcome", () => {
  for (const until of ["accepted", "live", "drained"] as const) {
    assert.deepEqual(collectRestartRequestOutcomes(until, [facts.dropped]), [
      { kind: "refused", refusal: { name: "stopping", detail: "epochd stops" } },
    ]);
  }
  assert.deepEqual(collectRestartRequestOutcomes("live", [facts.began, facts.failed]).at(-1), {
    kind: "refused",
    refusal: { name: "bootstrap_invalid", detail: "envoy.yaml: no such field" },
  });
});

Deno.test("a service that exits refuses pending requests, so that no client waits forever", () => {
  const [outcome] = collectRestartRequestOutcomes("drained", [{ kind: "ended", exitCode: 1, reason: "newest died" }]);
  assert.deepEqual(outcome, {
    kind: "refused",
    refusal: { name: "stopping", detail: "service edge has stopped: newest died" },
  });
});

Deno.test("the outcome of a request ignores events of other requests and other services", () => {
  const other = makeHandoffFacts("r2");
  assert.deepEqual(
    collectRestartRequestOutcomes("accepted", [other.accepted, other.dropped, other.live, other.failed]),
    [
      ...Array(4).fill(undefined),
    ],
  );
  assert.deepEqual(collectRestartRequestOutcomes("drained", completeHandoff, "core"), [...Array(6).fill(undefined)]);
});
