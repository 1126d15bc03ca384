import assert from "node:assert/strict";
import type { Epoch } from "../../../lib/core/model/epoch.ts";
import type { EventData } from "../../../lib/core/model/event.ts";
import type { Settings } from "../../../lib/core/model/settings.ts";
import { initialState, type State } from "../../../lib/core/model/state.ts";
import { encodeFlags } from "../../../lib/core/model/inputs.ts";
import { transition } from "../../../lib/core/transition.ts";
import { makeDraining } from "./states.ts";
import { serviceSchema } from "../../../lib/settings/service_schema.ts";
import { toCoreSettings } from "../../../lib/config/core_settings.ts";
import { toServiceConfig } from "../../../lib/settings/service_config.ts";

const settings: Settings = toCoreSettings(toServiceConfig("envoy", serviceSchema.parse({ envoy_config: "/x" })), false);

const accepted = { bootstrap: "b", binary: "c", flags: encodeFlags(settings) };

const epoch: Epoch = {
  attempt: 1,
  number: 0,
  plan: {
    ...accepted,
    bootstrapPath: "/s/b.yaml",
    binaryPath: "/envoy",
    admin: { kind: "tcp", host: "127.0.0.1", port: 1 },
  },
  admin: { kind: "unix", path: "/s/admin", epoch: 0 },
  spawnedAtMs: 0,
  liveAtMs: 0,
  version: "v",
  hotRestartVersion: "11.104",
};

const serving: State = {
  ...initialState,
  accepted,
  attempts: 1,
  phase: {
    kind: "serving",
    epoch,
    compare: undefined,
  },
};

function applyEventAndCollectTimers(state: State, event: EventData, change: Partial<Settings> = {}, atMs = 1_000) {
  const { effects, state: next } = transition(state, { ...event, atMs }, { ...settings, ...change });
  const set = effects.flatMap((effect) => effect.kind === "set_timer" ? [[effect.name, effect.afterMs] as const] : []);
  return { set: Object.fromEntries(set), next };
}

Deno.test("a changed watchdog setting reschedules the running watchdog timer", () => {
  assert.equal(applyEventAndCollectTimers(serving, { kind: "settings" }, { watchdogMs: 900 }).set.watchdog, 300);
});

Deno.test("changed debounce and max_draining_epochs settings apply to a trigger that is already waiting", () => {
  const debouncing: State = { ...serving, debouncing: { jitter: 0, subject: "bootstrap" } };
  assert.equal(applyEventAndCollectTimers(debouncing, { kind: "settings" }, { debounceMs: 50 }).set.debounce, 50);
  const waiting: State = {
    ...serving,
    draining: [makeDraining(2, 0)],
    requests: [{ source: "signal", requires: {} }],
    queued: { sources: ["signal"], sinceMs: 0, waitReason: "predecessor_drains" },
  };
  const phaseWithLimit = (maxDrainingEpochs: number) =>
    applyEventAndCollectTimers(waiting, { kind: "settings" }, { maxDrainingEpochs }, 2_000).next.phase.kind;
  assert.deepEqual([phaseWithLimit(1), phaseWithLimit(2)], ["serving", "replacing"]);
});

Deno.test("a changed live_timeout moves the deadline of a starting child, counted from its spawn", () => {
  const { attempt, number, plan, spawnedAtMs } = epoch;
  const child = { attempt, number, plan, spawnedAtMs };
  const goal = { cause: "first", number: 0, plan, gapSinceMs: undefined, tries: 0 } as const;
  const step = { kind: "initialising", child, heard: undefined, deadlineAtMs: undefined } as const;
  const phase = { kind: "starting", goal, step } as unknown as State["phase"];
  const starting: State = { ...serving, phase };
  assert.equal(
    applyEventAndCollectTimers(starting, { kind: "settings" }, { liveTimeoutMs: 5_000 }).set.deadline,
    4_000,
  );
  assert.equal(applyEventAndCollectTimers(starting, { kind: "settings" }, { liveTimeoutMs: 500 }).set.deadline, 0);
});

Deno.test("shortening parent_shutdown_time does not shorten the deadline of a handoff in progress", () => {
  const successor: Epoch = { ...epoch, attempt: 2, number: 1, plan: { ...epoch.plan, parentShutdownTimeMs: 600_000 } };
  const { attempt, number, plan, spawnedAtMs } = successor;
  const replacing: State = {
    ...serving,
    attempts: 2,
    phase: {
      kind: "replacing",
      from: epoch,
      handoff: { id: 1, source: "api", requests: [], plan, beganAtMs: 0 },
      step: {
        kind: "initialising",
        child: { attempt, number, plan, spawnedAtMs },
        heard: undefined,
        deadlineAtMs: undefined,
        before: undefined,
      },
    } as unknown as State["phase"],
  };
  const identity = { epoch: 1, state: "LIVE", version: "v", hotRestartVersion: "11.104" };
  const live = applyEventAndCollectTimers(replacing, {
    kind: "identity",
    attempt: 2,
    sentAtMs: 900,
    response: { kind: "answered", identity },
  } as EventData, { parentShutdownTimeMs: 15_000 });
  assert.equal(live.next.draining[0]?.deadlineMs, 601_000);
});
