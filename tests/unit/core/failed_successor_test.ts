import assert from "node:assert/strict";
import type { Event, ProcessCheckResult } from "../../../lib/core/model/event.ts";
import { refusal } from "../../../lib/core/model/refusal.ts";
import type { ListenerHealth, State } from "../../../lib/core/model/state.ts";
import { transition } from "../../../lib/core/transition.ts";
import { handoff, makeEpoch, makeState, plan, settings } from "./states.ts";

const LISTENING: ListenerHealth = {
  attempt: 2,
  listeners: "there",
  hasListened: true,
  misses: 0,
  hasFailedHealth: false,
};
const CLOSED = { admin: false, traffic: false };
const REPAIRED: Event = { kind: "segment_repaired", attempt: 3, outcome: { kind: "cleared" }, atMs: 2_001 };

/**
 * Simulates a successor Envoy that died while initialising, followed by a check of its parent's listen sockets. Returns
 * the names of the events that are logged.
 */
function simulateSuccessorDeath(
  successorTookAdminPort: boolean,
  listenerHealth: ListenerHealth,
  parentListenSockets: ProcessCheckResult["listens"],
): readonly string[] {
  const reaped: State = makeState({
    kind: "replacing",
    from: makeEpoch(2, 0),
    health: { kind: "answering" },
    handoff,
    step: {
      kind: "repairing",
      attempt: 3,
      plan: plan("b1"),
      refusal: refusal("child_died", "killed"),
      tookAdmin: successorTookAdminPort,
      sinceMs: 2_000,
      exit: { code: 137, signal: "SIGKILL" },
    },
  }, { attempts: 3, listenerHealth });
  const repaired = transition(reaped, REPAIRED, settings);
  const vitals: Event = {
    kind: "vitals",
    attempt: 2,
    alive: true,
    detail: "",
    listens: parentListenSockets,
    atMs: 2_002,
  };
  const isQueried = repaired.effects.some(({ kind }) => kind === "query_vitals");
  const facts = [...repaired.facts, ...isQueried ? transition(repaired.state, vitals, settings).facts : []];
  return facts.map(({ kind }) => kind);
}

Deno.test("a successor that left INITIALIZING set counts as having died after LIVE if its parent has closed its listeners", () => {
  for (const tookAdmin of [false, true]) {
    const facts = simulateSuccessorDeath(tookAdmin, LISTENING, CLOSED);
    assert.ok(facts.includes("serving_epoch_died") && !facts.includes("handoff_failed"), facts.join());
  }
});

Deno.test("a parent that still listens, or whose sockets are unreadable, has only lost its admin interface", () => {
  for (const listens of [{ admin: false, traffic: true }, undefined]) {
    const facts = simulateSuccessorDeath(true, LISTENING, listens);
    assert.ok(facts.includes("admin_lost") && !facts.includes("serving_epoch_died"), facts.join());
  }
});

Deno.test("closed listeners are no evidence that the successor was LIVE if the parent was not listening before the handoff", () => {
  for (const listenerHealth of [{ ...LISTENING, hasListened: false }, { ...LISTENING, misses: 2 }]) {
    const facts = simulateSuccessorDeath(true, listenerHealth, CLOSED);
    assert.ok(facts.includes("admin_lost") && !facts.includes("serving_epoch_died"), facts.join());
  }
});
