/**
 * Tests a predecessor that hangs after another pod has taken over. For a single supervisor, see
 * faults/scenarios/hang.ts.
 *
 * @module
 */

import assert from "node:assert/strict";
import { readListening } from "../../../lib/adapters/sockets/listening_sockets.ts";
import { provideStandIn } from "../../../tools/native/stand_in.ts";
import { deadlock } from "../../support/system/deadlock.ts";
import { until } from "../../support/until.ts";
import { assertUnhurt } from "../scene.ts";
import { node } from "./support/node.ts";
import type { PodOptions } from "./support/pod.ts";

await provideStandIn();

/** Disables stats flushes. A LIVE successor queries its parent on each flush, and would hang with it. */
const NO_FLUSH = { statsFlushIntervalMs: 240_000 };

/** Starts two pods and waits until only the second one accepts connections. */
async function roll(here: ReturnType<typeof node>, given: Pick<PodOptions, "parentShutdownTime" | "watchdog">) {
  const options = { drainTime: "1s", ...given };
  const old = here.pod("p0", options);
  await old.live(0);
  const pid = old.envoys().get(0)!;
  const next = here.pod("p1", options);
  await Promise.all([next.live(1), old.event("successor_attached")]);
  await until("the old Envoy has closed its listeners", async () => {
    return (await readListening(pid, { kind: "tcp", host: "127.0.0.1", port: here.adminPort }))?.traffic === false;
  });
  return { old, next, pid, traffic: here.traffic() };
}

Deno.test("the old pod's supervisor resumes its Envoy if that is paused while draining", async () => {
  await using here = node({ statsFlushIntervalMs: 500 });
  const { old, next, pid, traffic } = await roll(here, { parentShutdownTime: "8s" });
  Deno.kill(pid, "SIGSTOP");
  await old.event("superseded");
  await next.ready();
  assertUnhurt(await traffic.stop());
  assert.deepEqual(here.pods.flatMap((pod) => pod.said("predecessor_overdue", "newest_died")), []);
});

Deno.test("the old pod's supervisor kills its Envoy if that ignores the successor's Terminate request", async () => {
  await using here = node(NO_FLUSH);
  const { old, next, pid, traffic } = await roll(here, { parentShutdownTime: "8s", watchdog: "30s" });
  await using _ = await deadlock(pid);
  await old.event("predecessor_overdue", undefined, 90_000);
  await old.event("superseded");
  next.signal("SIGHUP");
  await next.live(2);
  assertUnhurt(await traffic.stop());
  assert.deepEqual(next.said("newest_died"), []);
});

Deno.test("the old pod's supervisor kills its Envoy if that ignores the SIGTERM from drain --finish", async () => {
  await using here = node(NO_FLUSH);
  const { old, next, pid, traffic } = await roll(here, { parentShutdownTime: "900s", watchdog: "30s" });
  await using _ = await deadlock(pid);
  const asked = await next.command("drain", "--finish");
  assert.equal(asked.code, 0, asked.stderr);
  await old.event("predecessor_overdue");
  await next.ready();
  next.signal("SIGHUP");
  await next.live(2);
  assertUnhurt(await traffic.stop());
  assert.deepEqual(next.said("newest_died", "stand_in_failed"), []);
});
