import assert from "node:assert/strict";
import { main } from "../../../lib/app/main.ts";
import { isServedEverywhere, type PodCheck, waitForPods } from "../../../lib/cli/pods/pod_check.ts";
import type { KubernetesPod, PodClient } from "../../../lib/cli/pods/pod_client.ts";
import { FakeTerminal } from "./fake_terminal.ts";

const SLOTS = ["envoy-a", "envoy-b"];
const ONE_POLL = { selector: "app=edge", containers: ["envoy"], digest: "new", timeoutMs: 0, intervalMs: 1 };
const UNTIL_FINAL = { ...ONE_POLL, timeoutMs: 600_000 };
const REFUSED = { refusal: { name: "bootstrap_invalid", detail: "no such field" }, bootstrapDigest: "new" };

function makePod(name: string, containers = ["envoy"]): KubernetesPod {
  const containerStatuses = containers.map((name) => ({ name, state: { running: {} }, lastState: {} }));
  return { metadata: { name }, status: { phase: "Running", containerStatuses } };
}

function serving(bootstrapDigest: string, ...refused: object[]): object {
  return { phase: "serving", epochs: [{ role: "newest", epoch: 2, bootstrapDigest, liveForMs: 1 }], refused };
}

function makeClient(pods: readonly KubernetesPod[], respond: (pod: string, container: string) => object): PodClient {
  return {
    listPods: () => Promise.resolve(pods),
    exec: (pod, container) => Promise.try(() => JSON.stringify({ services: { envoy: respond(pod, container) } })),
  };
}

function describe(check: PodCheck): readonly string[] {
  if (check.kind === "failed") return [check.problem];
  return check.pods.map(({ pod, kind, detail }) => `${pod} ${kind}: ${detail}`);
}

Deno.test("the check waits for a slow pod, and queries the others only once", async () => {
  const queried: string[] = [];
  const client = makeClient([makePod("a"), makePod("b")], (pod) => {
    queried.push(pod);
    return serving(pod === "b" && queried.length < 4 ? "old" : "new");
  });
  assert.ok(isServedEverywhere(await waitForPods(client, UNTIL_FINAL)));
  assert.deepEqual(queried, ["a", "b", "b", "b"]);
});

Deno.test("a refusal ends the check immediately, with its name and reason", async () => {
  const client = makeClient(
    [makePod("a"), makePod("b")],
    (pod) => pod === "a" ? serving("old", REFUSED) : serving("old"),
  );
  const check = await waitForPods(client, UNTIL_FINAL);
  assert.deepEqual(describe(check), [
    "a refused: bootstrap_invalid: no such field; still serves bootstrap old",
    "b pending: still serves bootstrap old",
  ]);
  assert.ok(!isServedEverywhere(check));
});

Deno.test("a pod that serves the bootstrap fails the check if that has failed its probation", async () => {
  const status = { ...serving("new"), sync: { state: "failing", why: "503" } };
  const check = await waitForPods(makeClient([makePod("a")], () => status), UNTIL_FINAL);
  assert.deepEqual([describe(check), isServedEverywhere(check)], [["a refused: 503"], false]);
});

Deno.test("an obsolete refusal, or one of another bootstrap, is ignored", async () => {
  const status = serving("old", { ...REFUSED, isCurrent: false }, { ...REFUSED, bootstrapDigest: "other" });
  const check = await waitForPods(makeClient([makePod("a")], () => status), ONE_POLL);
  assert.deepEqual(describe(check), ["a pending: still serves bootstrap old"]);
});

Deno.test("a pod that cannot be queried is unknown, and fails the check", async () => {
  const state = { waiting: { reason: "CrashLoopBackOff" } };
  const lastState = { terminated: { exitCode: 3, message: "started\nbootstrap_invalid: x\n" } };
  const crashing = { phase: "Running", containerStatuses: [{ name: "envoy", state, lastState }] };
  const pods = [makePod("a"), { metadata: { name: "b" }, status: crashing }];
  const client = makeClient(pods, () => assert.fail("no route to host"));
  const check = await waitForPods(client, { ...ONE_POLL, timeoutMs: 20 });
  assert.deepEqual(describe(check), [
    "a unknown: run epochd status in container envoy: no route to host",
    "b unknown: container envoy is not running (CrashLoopBackOff); it exited with code 3: bootstrap_invalid: x",
  ]);
  assert.ok(!isServedEverywhere(check));
});

Deno.test("with slots, the serving container decides", async () => {
  const standby = { phase: "standing_by", step: "unable", epochs: [], refused: [REFUSED] };
  for (
    const [digest, expected] of [["new", "serving: epoch 2"], ["old", "pending: still serves bootstrap old"]] as const
  ) {
    const client = makeClient([makePod("a", SLOTS)], (_, name) => name === "envoy-a" ? standby : serving(digest));
    assert.deepEqual(describe(await waitForPods(client, { ...ONE_POLL, containers: SLOTS })), [`a ${expected}`]);
  }
});

Deno.test("the check fails if there are only terminating and evicted pods", async () => {
  const pods = [
    { ...makePod("a"), metadata: { name: "a", deletionTimestamp: "2026-01-01T00:00:00Z" } },
    { ...makePod("b"), status: { phase: "Failed" } },
  ];
  const check = await waitForPods(makeClient(pods, () => serving("new")), ONE_POLL);
  assert.deepEqual([describe(check), isServedEverywhere(check)], [["no active pod matches app=edge"], false]);
});

Deno.test("check-pods exits with 2 for an invalid timeout or a missing bootstrap", async () => {
  for (
    const [flags, message] of [
      [["--timeout", "soon"], /--timeout .*'soon' is invalid\. Expected a duration/],
      [[], /^error: --bootstrap: read \/nonexistent: .*expected a bootstrap\n$/],
    ] as const
  ) {
    const terminal = new FakeTerminal();
    assert.equal(await main(["check-pods", "--selector", "a=b", "--bootstrap", "/nonexistent", ...flags], terminal), 2);
    assert.match(terminal.stderr, message);
  }
});
