/**
 * Properties of the desired plan, while all kinds of request meet slow handoffs, crashes and restarts of epochd.
 *
 * @module
 */

import assert from "node:assert/strict";
import fc from "fast-check";
import { deriveSyncStatus } from "../../lib/core/desired/sync.ts";
import { currentServingEpoch } from "../../lib/core/envoys/running.ts";
import type { ChangeRequest, FilesRead } from "../../lib/core/model/desired.ts";
import type { Fact } from "../../lib/core/model/fact.ts";
import {
  activeOverride,
  desiredPlan,
  encodeFlags,
  FILE_INPUTS,
  isSamePlan,
  toInputs,
} from "../../lib/core/model/inputs.ts";
import { property } from "./check.ts";
import { nameOf, SimulatedDisk } from "./world/contents.ts";
import { requestScenario, runScenario } from "./world/scenario.ts";
import { maxStopMs, maxTimeToSteadyStateMs } from "./world/time_limits.ts";
import type { SupervisorSimulation, TraceStep } from "./world/world.ts";

/** Several supervisors, one after another, with the same files and journal. */
const lives = fc.array(
  fc.record({ scenario: requestScenario, end: fc.constantFrom("killed", "stopped", "settled") }),
  { minLength: 1, maxLength: 3 },
);

property("requests, options and the sync status are true to the content that serves", lives, { runs: 250 }, (lives) => {
  const disk = new SimulatedDisk();
  for (const { scenario, end } of lives) {
    const { overrides } = disk.journal;
    const world = runScenario(scenario, 0, true, disk);
    if (end === "settled") settleAndCheckStatus(world);
    if (end !== "killed") {
      world.requestStop();
      world.runFor(maxStopMs(world.settings));
    }
    assert.deepEqual(world.violations, []);
    checkResults(world.trace, { mayBeOpen: end === "killed" });
    checkOptions(world.trace);
    checkSyncStatus(world.trace);
    if (overrides.bootstrap !== undefined) checkRollbackSurvives(world.trace, overrides.bootstrap.accepted);
  }
});

interface SubmittedRequest {
  readonly request: ChangeRequest;
  readonly files: FilesRead;
  readonly step: TraceStep;
  readonly index: number;
}

function listRequests(trace: readonly TraceStep[]): readonly SubmittedRequest[] {
  return trace.flatMap((step, index) => step.event.kind === "request" ? { ...step.event, step, index } : []);
}

const SUCCESSES: readonly Fact["kind"][] = ["handoff_live", "request_fulfilled"];
const RESULTS: readonly Fact["kind"][] = [...SUCCESSES, "handoff_failed", "trigger_dropped"];

/** Every request gets exactly one result, and success means that its content or a newer edit served. */
function checkResults(trace: readonly TraceStep[], { mayBeOpen }: { mayBeOpen: boolean }): void {
  for (const submitted of listRequests(trace)) {
    const { id } = submitted.request;
    if (id === undefined) continue;
    const results = trace.flatMap(({ facts }, index) =>
      facts.filter((fact) => RESULTS.includes(fact.kind) && "requests" in fact && fact.requests?.includes(id))
        .map(({ kind }) => ({ kind, index }))
    );
    assert.ok(results.length === 1 || (results.length === 0 && mayBeOpen), `${id} has ${results.length} results`);
    const [result] = results;
    if (result && SUCCESSES.includes(result.kind)) {
      checkSuccess(submitted, trace.slice(submitted.index, result.index + 1));
    }
  }
}

/** @param steps From the request to its result. */
function checkSuccess({ request, files, step }: SubmittedRequest, steps: readonly TraceStep[]): void {
  const served = currentServingEpoch(steps.at(-1)!.after)!.plan;
  const message = `${request.id} succeeded with ${nameOf(served)}`;
  if (request.kind === "rollback") return assert.deepEqual(toInputs(served), request.to, message);
  if (request.kind === "push") return assert.equal(served.binary, request.binary, message);
  for (const name of FILE_INPUTS) {
    const contents = [files[name], ...steps.map(({ after }) => after.observed[name])];
    const edits = contents.flatMap((content) => content?.kind === "usable" ? content.digest : []);
    // A binary that is replaced before its preflight is used before the watch reports it.
    const substitutes = steps.flatMap(({ event }) =>
      event.kind === "preflight_passed" && event.unavailable ? event.plan[name] : []
    );
    const override = activeOverride(step.after, name);
    assert.ok([...edits, ...substitutes, override?.use].includes(served[name]), message);
    if (request.kind !== "restart" || override?.kind !== "rollback") continue;
    assert.ok(
      !request.force && step.facts.some(({ kind }) => kind === "rolled_back_file_ignored"),
      `${message}, silently`,
    );
  }
  const flags = steps.map(({ settings }) => encodeFlags(settings));
  assert.ok([...flags, activeOverride(step.after, "flags")?.use].includes(served.flags), `${message} and other flags`);
}

/** `force` and `cold` reach only the plan that was desired when they were given. */
function checkOptions(trace: readonly TraceStep[]): void {
  const requests = listRequests(trace);
  for (const { after: { phase }, event } of trace) {
    if (phase.kind !== "replacing" || phase.handoff.isCancelled) continue;
    const { handoff, step } = phase;
    const plan = "child" in step ? step.child.plan : "plan" in step ? step.plan : handoff.plan;
    for (const option of ["force", "cold"] as const) {
      // What needed a cold restart needs one for its rollback too.
      if (!handoff[option] || (option === "cold" && ["probation", "recovery"].includes(handoff.source))) continue;
      const isGiven = requests.some(({ request, step }) =>
        request[option] && handoff.requests.includes(request.id!) && isSamePlan(desiredPlan(step.after), plan)
      );
      assert.ok(isGiven, `${nameOf(plan)} has inherited ${option} at ${event.atMs} ms`);
    }
  }
}

/** `synced` means that the desired plan serves, and that it has not failed its probation. */
function checkSyncStatus(trace: readonly TraceStep[]): void {
  let failedAttempt: number | undefined;
  for (const { before, after, settings, facts, event } of trace) {
    const hasFailed = facts.some((fact) => fact.kind === "probation_ended" && fact.outcome === "failed");
    if (hasFailed) failedAttempt = currentServingEpoch(before)?.attempt;
    if (deriveSyncStatus(after, settings)?.state !== "synced") continue;
    const serving = currentServingEpoch(after);
    assert.ok(
      isSamePlan(serving?.plan, desiredPlan(after)),
      `synced with ${nameOf(serving?.plan)} at ${event.atMs} ms`,
    );
    assert.notEqual(serving?.attempt, failedAttempt, `synced with a failing epoch at ${event.atMs} ms`);
  }
}

/** Once nothing happens any more, the status is `synced` exactly if the files or a push serve. */
function settleAndCheckStatus(world: SupervisorSimulation): void {
  world.responder.controlPlane = "connected";
  world.repairWorks = true;
  for (const envoy of world.envoys.living) world.envoys.thaw(envoy);
  world.runFor(maxTimeToSteadyStateMs(world.settings) + 3 * world.settings.probationMs);
  const { state, settings, disk } = world;
  if (state.phase.kind !== "serving") return;
  const { plan } = state.phase.epoch;
  const status = deriveSyncStatus(state, settings)!;
  const isFile = (name: "bootstrap" | "binary") => {
    const content = disk.read(name);
    return content.kind === "usable" && (content.digest === plan[name] || plan[name].startsWith("s"));
  };
  const isCurrent = FILE_INPUTS.every(isFile) && plan.flags === encodeFlags(settings);
  assert.notEqual(status.state, "applying", "a change was forgotten");
  assert.ok(isCurrent || status.state !== "synced", `synced with ${nameOf(plan)}`);
}

/** A supervisor does not start the bootstrap that its predecessor has rolled back, unless it says why or is told to. */
function checkRollbackSurvives(trace: readonly TraceStep[], rolledBack: string): void {
  for (const { event, after, facts, effects } of trace) {
    const content = after.observed.bootstrap;
    const hasChanged = content?.kind === "usable" && content.digest !== rolledBack;
    const isRequested = event.kind === "request" && (event.request.force || event.request.kind === "rollback");
    const isExplained = facts.some(({ kind }) => kind === "content_unavailable" || kind === "last_good_started");
    if (hasChanged || isRequested || isExplained) return;
    assert.ok(!effects.some((effect) => effect.kind === "spawn" && effect.plan.bootstrap === rolledBack));
  }
}
