import assert from "node:assert/strict";
import { followRequest, type Outcome, type Until } from "../../../../lib/api/routes/outcome.ts";
import type { Fact } from "../../../../lib/core/model/fact.ts";
import { handoffFacts } from "../support/fake_control.ts";

const facts = handoffFacts("r1");

function outcomes(until: Until, happened: readonly Fact[], service = "edge"): readonly (Outcome | undefined)[] {
  const follow = followRequest("edge", "r1", until);
  return happened.map((fact, seq) => follow({ seq, service, wallMs: 0, fact }));
}

const whole = [facts.accepted, facts.began, facts.passed, facts.spawned, facts.live, facts.done];

Deno.test("a restart request has no outcome until the awaited handoff stage is reached", () => {
  assert.deepEqual(outcomes("accepted", whole)[0], { kind: "accepted" });
  assert.deepEqual(outcomes("live", whole.slice(0, 5)), [
    ...Array(4).fill(undefined),
    { kind: "live", from: 0, to: 1, tookMs: 300 },
  ]);
  assert.deepEqual(outcomes("drained", whole), [
    ...Array(5).fill(undefined),
    { kind: "drained", from: 0, to: 1, tookMs: 300, drainedMs: 900 },
  ]);
});

Deno.test("with --wait=verdict the outcome is the traffic verdict, even after the predecessor has exited", () => {
  const judged = (outcome: "good" | "bad" | "none"): Fact => (
    { kind: "epoch_judged", epoch: 1, handoff: 1, requests: ["r1"], outcome, why: "3 of 900" }
  );
  const live = { ...facts.live, verdictInMs: 60_000 } as Fact;
  const said = (outcome: "good" | "bad" | "none") => outcomes("verdict", [live, facts.done, judged(outcome)]);
  for (const verdict of ["good", "none"] as const) {
    assert.deepEqual(said(verdict), [undefined, undefined, {
      kind: "verdict",
      from: 0,
      to: 1,
      verdict,
      why: "3 of 900",
    }]);
  }
  assert.deepEqual(said("bad").at(-1), { kind: "refused", refusal: { name: "verdict_bad", detail: "3 of 900" } });
  assert.deepEqual(outcomes("live", [live]), [{ kind: "live", from: 0, to: 1, tookMs: 300 }]);
  // Without a verdict window no verdict would ever be reported, so the outcome is returned at LIVE.
  assert.equal(outcomes("verdict", [facts.live])[0]?.kind, "verdict");
});

Deno.test("a restart request that was coalesced with others counts as accepted", () => {
  const joined: Fact = { kind: "trigger_coalesced", source: "api", requests: ["r0", "r1"], waiting: 2 };
  assert.deepEqual(outcomes("accepted", [joined]), [{ kind: "accepted" }]);
  assert.deepEqual(outcomes("live", [joined]), [undefined]);
});

Deno.test("a dropped trigger or a failed handoff gives a refusal as the outcome", () => {
  for (const until of ["accepted", "live", "drained"] as const) {
    assert.deepEqual(outcomes(until, [facts.dropped]), [
      { kind: "refused", refusal: { name: "stopping", detail: "epochd stops" } },
    ]);
  }
  assert.deepEqual(outcomes("live", [facts.began, facts.failed]).at(-1), {
    kind: "refused",
    refusal: { name: "bootstrap_invalid", detail: "envoy.yaml: no such field" },
  });
});

Deno.test("a service that exits refuses pending requests, so that no client waits forever", () => {
  const [outcome] = outcomes("drained", [{ kind: "ended", exitCode: 1, reason: "newest died" }]);
  assert.deepEqual(outcome, {
    kind: "refused",
    refusal: { name: "stopping", detail: "service edge has ended: newest died" },
  });
});

Deno.test("the outcome of a request ignores events of other requests and other services", () => {
  const other = handoffFacts("r2");
  assert.deepEqual(outcomes("accepted", [other.accepted, other.dropped, other.live, other.failed]), [
    ...Array(4).fill(undefined),
  ]);
  assert.deepEqual(outcomes("drained", whole, "core"), [...Array(6).fill(undefined)]);
});
