/**
 * Tests pods that are configured with different kinds of hot restart socket (files or abstract).
 *
 * @module
 */

import assert from "node:assert/strict";
import { argvOf } from "../../support/system/procfs.ts";
import { until } from "../../support/until.ts";
import { assertNoFailures } from "../fixture.ts";
import { createNodeFixture } from "./support/node_fixture.ts";
import type { Pod } from "./support/pod.ts";

const ABSTRACT = ["--hot-restart-sockets", "abstract"];

/**
 * Returns the kind of hot restart socket (files or abstract) that the pod's latest Envoy uses, and the `keptSockets`
 * field of epochd's status.
 */
async function readHotRestartSocketKinds(pod: Pod): Promise<readonly [has: string, kept: unknown]> {
  const { pid } = await until(
    "the pod's Envoy is running",
    () => [...pod.findEnvoys()].map(([, pid]) => ({ pid })).at(-1),
  );
  return [argvOf(pid).includes("--socket-path") ? "files" : "abstract", (await pod.status()).keptSockets];
}

async function drainAndColdRestart(pod: Pod): Promise<void> {
  const { code, stderr } = await pod.command("restart", "--drained", "--wait");
  assert.equal(code, 0, stderr);
}

Deno.test("a new pod keeps the running Envoy's kind of hot restart socket until a restart --drained", async () => {
  await using node = createNodeFixture();
  const a = node.startPod("a", { flags: ABSTRACT });
  await a.waitForReady();
  assert.deepEqual(await readHotRestartSocketKinds(a), ["abstract", undefined]);
  let traffic = node.startTraffic();
  const b = node.startPod("b");
  await b.waitForReady();
  assert.deepEqual(await readHotRestartSocketKinds(b), ["abstract", "abstract"]);
  assertNoFailures(await traffic.stop());
  const { stdout, stderr } = await b.command("status");
  assert.match(stdout + stderr, /abstract sockets.*epochd restart --drained changes them/);
  assert.match((await b.command("doctor")).stdout, /hot restart sockets +epoch 1 inherited abstract sockets/);
  await drainAndColdRestart(b);
  assert.deepEqual(await readHotRestartSocketKinds(b), ["files", undefined]);
  traffic = node.startTraffic();
  // Mount the same state directory at another path in this pod, as a hostPath volume may be.
  const elsewhere = node.directory.at("elsewhere");
  Deno.mkdirSync(elsewhere, { mode: 0o700 });
  const mount = ["sh", "-c", `mount --bind "${node.stateDir}" "${elsewhere}" && exec "$@"`, "sh"];
  const c = node.startPod("c", { wrapper: mount, flags: [...ABSTRACT, "--state-dir", elsewhere] });
  await c.waitForReady();
  assert.deepEqual(await readHotRestartSocketKinds(c), ["files", "files"]);
  assertNoFailures(await traffic.stop());
  await drainAndColdRestart(c);
  assert.deepEqual(await readHotRestartSocketKinds(c), ["abstract", undefined]);
});
