/**
 * Generates random scenarios (settings and timed actions) for one supervisor, and runs them in the simulation.
 *
 * @module
 */

import fc from "fast-check";
import type { Settings } from "../../../lib/core/model/settings.ts";
import type { WatchedFile } from "../../../lib/core/model/inputs.ts";
import { SimulatedDisk } from "./contents.ts";
import { DEFAULTS } from "../../transcripts/settings.ts";
import type { Behaviour } from "./envoys.ts";
import { isBeingChecked, SupervisorSimulation } from "./world.ts";
import { buildFileChange } from "../../transcripts/script.ts";

export type Action =
  | { readonly kind: "hangup" }
  | { readonly kind: "rollback"; readonly cold?: boolean }
  /** Changes a setting that needs a new epoch, or a file that the bootstrap references. */
  | { readonly kind: "setting" | "certificate" }
  | { readonly kind: "request"; readonly force: boolean; readonly cold?: boolean }
  | { readonly kind: "push"; readonly behaviour: Behaviour; readonly force?: boolean }
  | { readonly kind: "edit"; readonly subject: WatchedFile; readonly behaviour: Behaviour }
  /** Reverts the bootstrap or binary to an earlier version. */
  | { readonly kind: "revert"; readonly subject: WatchedFile; readonly steps: number }
  | { readonly kind: "spoil"; readonly subject: WatchedFile }
  | { readonly kind: "kill"; readonly which: number; readonly signal: "SIGKILL" | "SIGTERM" }
  | { readonly kind: "freeze"; readonly which: number; readonly how: "stopped" | "dead_locked" }
  | { readonly kind: "thaw" }
  | { readonly kind: "marker"; readonly works: boolean }
  | { readonly kind: "repair"; readonly works: boolean }
  | { readonly kind: "kill_relay"; readonly which: number }
  /** Sets the number of Envoys for which the cgroup has memory. */
  | { readonly kind: "memory"; readonly envoys: number }
  /** Sets whether the Envoys that start afterwards have UDP listeners. */
  | { readonly kind: "udp"; readonly isPresent: boolean }
  | { readonly kind: "control_plane"; readonly is: "none" | "connected" | "away" }
  | { readonly kind: "connections"; readonly count: number }
  | { readonly kind: "reopen" }
  /** Runs until a successor is being checked. The next action comes during the check or soon after it. */
  | { readonly kind: "await_check" }
  | { readonly kind: "terminate"; readonly which: number }
  | { readonly kind: "stop" };

export interface Scenario {
  readonly seed: number;
  readonly settings: Settings;
  /** The traffic until an action changes it. */
  readonly traffic: { readonly connections: number; readonly hasUdpListeners: boolean };
  /** Whether the node has a gate, which approves every bootstrap. */
  readonly hasGate?: boolean;
  readonly actions: readonly { readonly afterMs: number; readonly action: Action }[];
}

const behaviour = fc.constantFrom<Behaviour>(
  "good",
  "good",
  "good",
  "slow",
  "refused",
  "unreadable",
  "not_spawned",
  "dies_early",
  "dies_late",
  "stuck",
  "dies_after_live",
  "incomplete",
);
const subject = fc.constantFrom<WatchedFile>("bootstrap", "bootstrap", "binary");
const which = fc.nat({ max: 3 });
const traffic = fc.record({ connections: fc.nat({ max: 3 }), hasUdpListeners: fc.constantFrom(false, false, true) });

const disturbances: fc.WeightedArbitrary<Action>[] = [
  { weight: 4, arbitrary: fc.constant({ kind: "hangup" } as const) },
  { weight: 4, arbitrary: fc.record({ kind: fc.constant("request" as const), force: fc.boolean() }) },
  { weight: 3, arbitrary: fc.record({ kind: fc.constant("push" as const), behaviour }) },
  { weight: 8, arbitrary: fc.record({ kind: fc.constant("edit" as const), subject, behaviour }) },
  { weight: 2, arbitrary: fc.record({ kind: fc.constant("revert" as const), subject, steps: fc.nat({ max: 3 }) }) },
  { weight: 1, arbitrary: fc.record({ kind: fc.constant("spoil" as const), subject }) },
  {
    weight: 4,
    arbitrary: fc.record({
      kind: fc.constant("kill" as const),
      which,
      signal: fc.constantFrom("SIGKILL" as const, "SIGTERM" as const),
    }),
  },
  {
    weight: 2,
    arbitrary: fc.record({
      kind: fc.constant("freeze" as const),
      which,
      how: fc.constantFrom("stopped" as const, "dead_locked" as const),
    }),
  },
  { weight: 2, arbitrary: fc.constant({ kind: "thaw" } as const) },
  { weight: 1, arbitrary: fc.record({ kind: fc.constant("marker" as const), works: fc.boolean() }) },
  { weight: 1, arbitrary: fc.record({ kind: fc.constant("repair" as const), works: fc.boolean() }) },
  {
    weight: 2,
    arbitrary: fc.record({
      kind: fc.constant("control_plane" as const),
      is: fc.constantFrom("none" as const, "connected" as const, "away" as const),
    }),
  },
  { weight: 1, arbitrary: fc.record({ kind: fc.constant("connections" as const), count: fc.nat({ max: 2 }) }) },
  { weight: 1, arbitrary: fc.constant({ kind: "reopen" } as const) },
  { weight: 1, arbitrary: fc.record({ kind: fc.constant("terminate" as const), which }) },
  { weight: 2, arbitrary: fc.record({ kind: fc.constant("kill_relay" as const), which }) },
  { weight: 2, arbitrary: fc.record({ kind: fc.constant("memory" as const), envoys: fc.integer({ min: 1, max: 5 }) }) },
  { weight: 1, arbitrary: fc.record({ kind: fc.constant("udp" as const), isPresent: fc.boolean() }) },
];

const cold = { kind: "request", force: false, cold: true } as const;

const withStops: fc.WeightedArbitrary<Action>[] = [
  ...disturbances,
  { weight: 3, arbitrary: fc.constant(cold) },
  { weight: 2, arbitrary: fc.constant({ kind: "stop" } as const) },
];

export const anySettings: fc.Arbitrary<Settings> = fc.record({
  debounceMs: fc.constantFrom(0, 500),
  debounceMaxMs: fc.constantFrom(1_000, 5_000),
  drainTimeMs: fc.constantFrom(1_000, 4_000),
  parentShutdownTimeMs: fc.constantFrom(5_000, 30_000),
  udpParentShutdownTimeMs: fc.constantFrom(5_000, 8_000),
  maxDrainingEpochs: fc.constantFrom(1, 2, 3),
  liveTimeoutMs: fc.constantFrom(2_000, 6_000),
  watchdogMs: fc.constantFrom(600, 3_000),
  onCrash: fc.constantFrom("exit" as const, "restart" as const),
  crashBudget: fc.constantFrom(0, 1, 3),
  onHang: fc.constantFrom("report" as const, "kill" as const),
  preDrainDelayMs: fc.constantFrom(0, 0, 2_000),
  onQuit: fc.constantFrom("crash" as const, "stop" as const),
  onStop: fc.constantFrom("drain" as const, "drain" as const, "end" as const),
  controlPlaneWaitMs: fc.constantFrom(0, 3_000),
  probationMs: fc.constantFrom(3_000, 10_000),
  rollbackOn: fc.constantFrom("never" as const, "never" as const, "crash" as const),
  retryLimit: fc.constantFrom(0, 1, 3),
  retryBackoffMs: fc.constantFrom(200, 2_000),
  jitterMs: fc.constantFrom(0, 0, 2_000),
}).map((varied) => ({ ...DEFAULTS, ...varied }));

function timedActions(of: fc.WeightedArbitrary<Action>[], minLength = 0) {
  // Mix the delays, so that actions land during a start, a handoff or a drain, or long afterwards.
  const afterMs = fc.oneof(
    { weight: 3, arbitrary: fc.nat({ max: 100 }) },
    { weight: 4, arbitrary: fc.nat({ max: 1_200 }) },
    { weight: 2, arbitrary: fc.nat({ max: 12_000 }) },
  );
  return fc.array(fc.record({ afterMs, action: fc.oneof(...of) }), { minLength, maxLength: 14 });
}

/** Scenarios with any action, including stopping epochd and restarting Envoy by a drain and cold start. */
export const anyScenario: fc.Arbitrary<Scenario> = fc.record({
  seed: fc.nat(),
  traffic,
  settings: anySettings,
  actions: timedActions(withStops),
});

/** Scenarios with any action, but mostly successful changes, so that several epochs drain at once. */
export const changesInARow: fc.Arbitrary<Scenario> = fc.record({
  seed: fc.nat(),
  traffic,
  settings: anySettings,
  actions: timedActions([
    { weight: 60, arbitrary: fc.constant({ kind: "hangup" } as const) },
    { weight: 6, arbitrary: fc.constant({ kind: "rollback" } as const) },
    ...withStops,
  ], 6),
});

/** Scenarios with any action, half of which have several draining epochs. */
export const withSeveralEpochs: fc.Arbitrary<Scenario> = fc.oneof(anyScenario, changesInARow);

/** Scenarios with any action, which often comes while a successor is being checked or aborted. */
export const withIncompleteSuccessors: fc.Arbitrary<Scenario> = fc.record({
  seed: fc.nat(),
  traffic,
  settings: anySettings,
  actions: timedActions([
    { weight: 15, arbitrary: fc.constant({ kind: "edit", subject: "bootstrap", behaviour: "incomplete" } as const) },
    { weight: 40, arbitrary: fc.constant({ kind: "await_check" } as const) },
    ...withStops,
  ], 6),
});

/** Scenarios that never stop epochd, and never request a drain and cold start instead of a hot restart. */
export const scenarioWithoutStops: fc.Arbitrary<Scenario> = fc.record({
  seed: fc.nat(),
  traffic,
  settings: anySettings,
  actions: timedActions(disturbances),
});

/** Scenarios that mostly push binaries, mixed with other actions. The binary is never changed by any other means. */
export const pushScenario: fc.Arbitrary<Scenario> = fc.record({
  seed: fc.nat(),
  traffic,
  settings: anySettings,
  actions: timedActions([
    { weight: 12, arbitrary: fc.record({ kind: fc.constant("push" as const), behaviour }) },
    { weight: 10, arbitrary: fc.constant({ kind: "hangup" } as const) },
    ...disturbances,
  ]).map((all) => all.filter(({ action }) => !("subject" in action && action.subject === "binary"))),
});

const afterCommit = fc.constantFrom<Behaviour>("good", "serves_badly", "dies_after_live");

/** Scenarios with frequent changes, many of which fail their probation. */
export const probationScenario: fc.Arbitrary<Scenario> = fc.record({
  seed: fc.nat(),
  traffic,
  hasGate: fc.boolean(),
  settings: fc.tuple(anySettings, fc.constantFrom(...["never", "crash", "errors", "errors"] as const))
    .map(([settings, rollbackOn]) => ({ ...settings, rollbackOn })),
  actions: timedActions([
    { weight: 30, arbitrary: fc.record({ kind: fc.constant("edit" as const), subject, behaviour: afterCommit }) },
    { weight: 6, arbitrary: fc.record({ kind: fc.constant("push" as const), behaviour: afterCommit }) },
    { weight: 15, arbitrary: fc.record({ kind: fc.constantFrom(...["setting", "certificate", "rollback"] as const) }) },
    { weight: 3, arbitrary: fc.constant(cold) },
    ...disturbances,
  ], 4),
});

const rarely = fc.constantFrom(false, false, false, true);
const mostlyServes = fc.oneof(afterCommit, fc.constant<Behaviour>("slow"), behaviour);

/** Scenarios with all kinds of request, which often meet a slow handoff, a crash or each other. */
export const requestScenario: fc.Arbitrary<Scenario> = fc.record({
  seed: fc.nat(),
  traffic,
  settings: fc.record({
    base: anySettings,
    rollbackOn: fc.constantFrom(...["never", "crash", "errors"] as const),
    onCrash: fc.constantFrom(...["restart", "restart", "exit"] as const),
    watchConfig: fc.boolean(),
    watchBinary: fc.boolean(),
  }).map(({ base, ...others }) => ({ ...base, ...others })),
  actions: timedActions([
    { weight: 25, arbitrary: fc.record({ kind: fc.constant("edit" as const), subject, behaviour: mostlyServes }) },
    { weight: 20, arbitrary: fc.record({ kind: fc.constant("request" as const), force: rarely, cold: rarely }) },
    { weight: 8, arbitrary: fc.record({ kind: fc.constant("push" as const), behaviour: mostlyServes, force: rarely }) },
    { weight: 12, arbitrary: fc.record({ kind: fc.constant("rollback" as const), cold: rarely }) },
    { weight: 12, arbitrary: fc.record({ kind: fc.constantFrom(...["setting", "certificate", "hangup"] as const) }) },
    ...disturbances,
  ], 8),
});

/** Scenarios in which only new epochs fail. No Envoy is killed or frozen. */
export const onlySuccessorsFail: fc.Arbitrary<Scenario> = fc.record({
  seed: fc.nat(),
  traffic,
  settings: anySettings,
  actions: timedActions(disturbances.filter(({ arbitrary }) => {
    const [sample] = fc.sample(arbitrary, { numRuns: 1, seed: 1 });
    return !["kill", "freeze"].includes(sample?.kind ?? "");
  })),
});

/** Runs a scenario's actions, then lets the simulation continue for `settleMs`. */
export function runScenario(
  scenario: Scenario,
  settleMs: number,
  keepsTrace = true,
  disk = new SimulatedDisk(),
): SupervisorSimulation {
  const approvals = scenario.hasGate ? { entries: [{ digestPrefix: "" }] } : undefined;
  const world = new SupervisorSimulation(scenario.settings, scenario.seed, keepsTrace, approvals, disk);
  Object.assign(world.envoys, scenario.traffic);
  for (const [index, { afterMs, action }] of scenario.actions.entries()) {
    world.runFor(scenario.actions[index - 1]?.action.kind === "await_check" ? afterMs % 300 : afterMs);
    applyScenarioAction(world, action, ++disk.actions);
  }
  world.runFor(settleMs);
  return world;
}

function applyScenarioAction(world: SupervisorSimulation, action: Action, actionNumber: number): void {
  const living = world.envoys.living;
  const id = `r${actionNumber}`;
  switch (action.kind) {
    case "hangup":
      return world.sendSighup();
    case "rollback":
      return world.rollBack(id, { cold: action.cold });
    case "setting":
      return world.changeFlags(id);
    case "certificate":
      return world.submitEvent(buildFileChange("/cert.pem", "old", "new"));
    case "request":
      return world.request({ kind: "restart", source: "api", id, force: action.force, cold: action.cold });
    case "push":
      return world.pushBinary(`s${actionNumber}`, action.behaviour, id, { force: action.force });
    case "edit":
      return world.editFile(
        action.subject,
        `${action.subject === "bootstrap" ? "b" : "x"}${actionNumber}`,
        action.behaviour,
      );
    case "revert": {
      const past = world.disk.edits[action.subject];
      return world.editFile(action.subject, past[Math.max(0, past.length - 2 - action.steps)]!);
    }
    case "spoil":
      return world.makeFileUnusable(action.subject);
    case "kill": {
      const envoy = living[living.length - 1 - action.which];
      return envoy && world.envoys.signal(envoy, action.signal, "outside");
    }
    case "freeze": {
      const envoy = living[living.length - 1 - action.which];
      return envoy && world.envoys.freeze(envoy, action.how);
    }
    case "thaw":
      return living.forEach((envoy) => world.envoys.thaw(envoy));
    case "marker":
      world.markerWorks = action.works;
      return;
    case "repair":
      world.repairWorks = action.works;
      return;
    case "kill_relay": {
      const envoy = living[living.length - 1 - action.which];
      return envoy && world.envoys.killRelay(envoy);
    }
    case "memory":
      world.responder.memoryForEnvoys = action.envoys;
      return;
    case "udp":
      world.envoys.hasUdpListeners = action.isPresent;
      return;
    case "control_plane":
      world.responder.controlPlane = action.is;
      return;
    case "connections":
      world.envoys.connections = action.count;
      return;
    case "await_check":
      if (world.state.phase.kind === "serving") world.sendSighup();
      for (let ms = 0; ms < 2_000 && !isBeingChecked(world.state); ms += 5) world.runFor(5);
      return;
    case "reopen":
      return world.submitEvent({ kind: "reopen_logs" });
    case "terminate":
      return world.submitEvent({ kind: "terminate_requested", epoch: living.at(-1 - action.which)?.epoch ?? 0 });
    case "stop":
      return world.requestStop();
  }
}
