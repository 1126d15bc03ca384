/**
 * fast-check generators for every kind of core event, with arbitrary payloads.
 *
 * @module
 */

import fc from "fast-check";
import type { Plan } from "../../../lib/core/model/epoch.ts";
import { type EventData, type SuccessorCheckResult, TIMER_NAMES } from "../../../lib/core/model/event.ts";
import type { PeerObservation } from "../../../lib/core/model/peer_observation.ts";
import { refusal } from "../../../lib/core/model/refusal.ts";
import { encodeFlags } from "../../../lib/core/model/inputs.ts";
import { DEFAULTS } from "../../transcripts/settings.ts";
import { trafficOf } from "../../transcripts/traffic.ts";

const FLAGS = encodeFlags(DEFAULTS);
const PUBLIC_ADMIN = { kind: "tcp", host: "127.0.0.1", port: 9901 } as const;
const plan: fc.Arbitrary<Plan> = fc.constantFrom("b0", "b1", "b2").map((digest) => ({
  bootstrap: digest,
  binary: "x0",
  flags: FLAGS,
  bootstrapPath: `/state/${digest}`,
  binaryPath: "/envoy",
  admin: PUBLIC_ADMIN,
}));
const attempt = fc.nat({ max: 9 });
const text = fc.constantFrom("", "why");
const why = fc.constantFrom(refusal("child_died", "why"), refusal("bootstrap_invalid", "why"));
const digest = fc.constantFrom("b0", "b1", "x0", "x1");
const subject = fc.constantFrom("bootstrap" as const, "binary" as const);
const exit = fc.constantFrom(
  { code: 0 },
  { code: 1 },
  { code: 137, signal: "SIGKILL" },
);
const kind = <K extends string>(name: K) => fc.constant(name);

const epoch = fc.nat({ max: 4 });
const epochs = fc.uniqueArray(
  fc.record({
    number: epoch,
    drainingForMs: fc.nat({ max: 20_000 }),
    sharesUdp: fc.boolean(),
    isOwn: fc.boolean(),
    isForeign: fc.boolean(),
    usage: fc.record({
      connections: fc.nat(1),
      busyConnections: fc.nat(1),
      memoryBytes: fc.nat(),
      droppedUdpPackets: fc.nat(2),
      hasSupervisor: fc.boolean(),
    }),
  }, { requiredKeys: ["number"] }),
  { maxLength: 3, selector: ({ number }) => number },
).map((all) => all.toSorted((one, other) => other.number - one.number));
const observation: fc.Arbitrary<PeerObservation> = fc.record({
  heartbeat: fc.oneof(
    fc.record({ kind: kind("none") }),
    fc.record({ kind: kind("beat"), epoch, ageMs: fc.constantFrom(-5_000, 0, 20_000) }),
  ),
  isOwnRecord: fc.boolean(),
  epochs,
  identity: fc.record({ epoch, state: fc.constantFrom("LIVE" as const, "DRAINING" as const), hotRestartVersion: text }),
  handoffUnderWay: fc.boolean(),
}, { requiredKeys: ["heartbeat", "isOwnRecord", "epochs"] });

const traffic = fc.nat(1_000).chain((total) => fc.nat(total).map((failed) => trafficOf({ total, failed })));
const inputs = fc.record({ bootstrap: digest, binary: digest, flags: fc.constant(FLAGS) });
const content = fc.oneof(
  fc.record({ kind: kind("usable"), digest }),
  fc.record({ kind: kind("unusable"), problem: text }),
);
const files = fc.record({ bootstrap: content, binary: content, atMs: fc.nat({ max: 200_000 }) });
const options = { force: fc.boolean(), cold: fc.boolean() };
const request = { id: fc.constantFrom("r1", "r2", undefined), ...options };
const override = fc.oneof(
  fc.record({ kind: kind("rollback"), accepted: digest, use: digest, refusal: why }),
  fc.record({
    kind: kind("push"),
    accepted: digest,
    use: digest,
    isOnProbation: fc.constantFrom(true as const, undefined),
  }),
);

/** One generator for each kind of event, independent of the core's state. */
export const eventGenerators: Record<EventData["kind"], fc.Arbitrary<EventData>> = {
  start: fc.record({ kind: kind("start") }),
  request: fc.record({
    kind: kind("request"),
    files,
    request: fc.oneof(
      fc.record({ kind: kind("restart"), source: fc.constantFrom("signal", "api"), ...request }),
      fc.record({
        kind: kind("settings"),
        source: fc.constantFrom("config", "api"),
        jitter: fc.constantFrom(0, 1),
        ...request,
      }),
      fc.record({ kind: kind("push"), binary: digest, ...request }),
      fc.record({ kind: kind("rollback"), to: inputs, ...request }),
      fc.record({ kind: kind("hand_back"), bootstrap: digest, ...request }),
    ),
  }),
  takeover: fc.record({
    kind: kind("takeover"),
    files,
    request: fc.record({ requests: fc.constant(["r3"]), ...options }),
  }),
  content: fc.record({ kind: kind("content"), subject, content, jitter: fc.constantFrom(0, 1) }),
  referenced_file_changed: fc.record({
    kind: kind("referenced_file_changed"),
    path: text,
    before: content,
    content,
    jitter: fc.constantFrom(0, 1),
  }),
  referenced_file_cleared: fc.record({ kind: kind("referenced_file_cleared"), path: text }),
  watch: fc.record({
    kind: kind("watch"),
    subject,
    mode: fc.constantFrom("events" as const, "polling" as const, "mount" as const),
    why: text,
  }),
  slot_named: fc.record({ kind: kind("slot_named"), slot: fc.constantFrom("a" as const, "b" as const, undefined) }),
  stop: fc.record({ kind: kind("stop"), source: text }),
  reopen_logs: fc.record({ kind: kind("reopen_logs") }),
  terminate_requested: fc.record({ kind: kind("terminate_requested"), epoch }),
  preflight_passed: fc.record({
    kind: kind("preflight_passed"),
    attempt,
    plan,
    cached: fc.boolean(),
    unavailable: fc.constantFrom(undefined, undefined, "why"),
  }),
  preflight_refused: fc.record({ kind: kind("preflight_refused"), attempt, refusal: why }),
  plan_checked: fc.record({ kind: kind("plan_checked"), plan: inputs, refusal: fc.option(why, { nil: undefined }) }),
  draining_observed: fc.record({
    kind: kind("draining_observed"),
    sentAtMs: fc.nat({ max: 200_000 }),
    epochs,
    isMemoryShort: fc.boolean(),
  }),
  udp_listeners: fc.record({ kind: kind("udp_listeners"), isPresent: fc.boolean() }),
  traffic: fc.record({
    kind: kind("traffic"),
    attempt,
    sentAtMs: fc.nat({ max: 100_000 }),
    traffic: fc.option(traffic, { nil: undefined }),
  }),
  spawned: fc.record({
    kind: kind("spawned"),
    attempt,
    pid: fc.nat(),
    admin: fc.constant({ kind: "unix", path: "/state/admin" } as const),
    publicAdmin: fc.constant(PUBLIC_ADMIN),
  }),
  successor_checked: fc.record({
    kind: kind("successor_checked"),
    attempt,
    result: fc.constantFrom<SuccessorCheckResult>(
      { kind: "complete" },
      { kind: "incomplete", missing: ["listener a"] },
      { kind: "unknown", why: "why" },
      { kind: "unresponsive", detail: "why" },
    ),
  }),
  sockets_kept: fc.record({ kind: kind("sockets_kept"), epoch: fc.option(epoch, { nil: undefined }) }),
  spawn_failed: fc.record({ kind: kind("spawn_failed"), attempt, refusal: why }),
  child_exited: fc.record({ kind: kind("child_exited"), attempt, exit }),
  identity: fc.record({
    kind: kind("identity"),
    attempt,
    sentAtMs: fc.nat({ max: 200_000 }),
    response: fc.oneof(
      fc.record({
        kind: kind("answered"),
        identity: fc.record({
          epoch: fc.nat({ max: 4 }),
          state: fc.constantFrom("LIVE" as const, "DRAINING" as const, "INITIALIZING" as const),
          version: text,
          hotRestartVersion: text,
        }),
      }),
      fc.record({
        kind: kind("silent"),
        why: fc.constantFrom("refused" as const, "timeout" as const, "garbage" as const),
        detail: text,
      }),
    ),
  }),
  inventory: fc.record({
    kind: kind("inventory"),
    attempt,
    sentAtMs: fc.nat({ max: 200_000 }),
    inventory: fc.option(
      fc.record({ controlPlaneConnected: fc.boolean(), listeners: fc.nat({ max: 2 }), clusters: fc.nat({ max: 2 }) }),
      { nil: undefined },
    ),
  }),
  connections: fc.record({
    kind: kind("connections"),
    attempt,
    connections: fc.option(fc.record({ active: fc.nat({ max: 1 }), total: fc.nat({ max: 1 }) }), { nil: undefined }),
  }),
  vitals: fc.record({
    kind: kind("vitals"),
    attempt,
    sentAtMs: fc.nat({ max: 100_000 }),
    isListening: fc.boolean(),
    stall: fc.record({
      kind: fc.constantFrom("stopped", "listener", "overload", "sockets"),
      forMs: fc.nat({ max: 20_000 }),
      detail: text,
    }),
  }, { requiredKeys: ["kind", "attempt", "sentAtMs"] }),
  drain_result: fc.record({ kind: kind("drain_result"), attempt, ok: fc.boolean(), detail: text }),
  segment_repaired: fc.record({
    kind: kind("segment_repaired"),
    attempt,
    outcome: fc.oneof(
      fc.record({ kind: fc.constantFrom("clean" as const, "cleared" as const) }),
      fc.record({ kind: kind("failed"), detail: text }),
    ),
  }),
  marker: fc.record({ kind: kind("marker"), problem: fc.option(text, { nil: undefined }) }),
  unwatched: fc.record({ kind: kind("unwatched"), subject }),
  saved_plans: fc.record({
    kind: kind("saved_plans"),
    overrides: fc.record({ bootstrap: override, binary: override }, { requiredKeys: [] }),
    lastGood: fc.option(inputs, { nil: undefined }),
    approvedBootstrap: fc.constantFrom("b0", undefined),
  }),
  approvals: fc.record({
    kind: kind("approvals"),
    approvals: fc.record({
      entries: fc.array(
        fc.record({ digestPrefix: fc.constantFrom("", "b1"), mark: fc.option(text, { nil: undefined }) }),
      ),
    }),
  }),
  settings: fc.record({ kind: kind("settings") }),
  handoff_lock: fc.record({ kind: kind("handoff_lock"), attempt, taken: fc.boolean() }),
  peers_observed: fc.record({ kind: kind("peers_observed"), sentAtMs: fc.nat({ max: 200_000 }), observation }),
  published: fc.record({ kind: kind("published"), problem: fc.option(text, { nil: undefined }) }),
  timer: fc.record({ kind: kind("timer"), name: fc.constantFrom(...TIMER_NAMES) }),
};
