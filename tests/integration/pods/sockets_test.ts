/**
 * Tests pods that are configured with different kinds of hot restart socket (files or abstract).
 *
 * @module
 */

import assert from "node:assert/strict";
import { argvOf } from "../../support/system/procfs.ts";
import { until } from "../../support/until.ts";
import { assertUnhurt } from "../scene.ts";
import { node } from "./support/node.ts";
import type { Pod } from "./support/pod.ts";

const ABSTRACT = ["--hot-restart-sockets", "abstract"];

/** Returns the kind of hot restart socket that the pod's latest Envoy uses, and `keptSockets` from its status. */
async function socketsOf(pod: Pod): Promise<readonly [has: string, kept: unknown]> {
  const { pid } = await until("the pod's Envoy is running", () => [...pod.envoys()].map(([, pid]) => ({ pid })).at(-1));
  return [argvOf(pid).includes("--socket-path") ? "files" : "abstract", (await pod.status()).keptSockets];
}

async function drain(pod: Pod): Promise<void> {
  const { code, stderr } = await pod.command("restart", "--drained", "--wait");
  assert.equal(code, 0, stderr);
}

Deno.test("a new pod keeps the running Envoy's kind of hot restart socket until a restart --drained", async () => {
  await using here = node();
  const a = here.pod("a", { flags: ABSTRACT });
  await a.ready();
  assert.deepEqual(await socketsOf(a), ["abstract", undefined]);
  let traffic = here.traffic();
  const b = here.pod("b");
  await b.ready();
  assert.deepEqual(await socketsOf(b), ["abstract", "abstract"]);
  assertUnhurt(await traffic.stop());
  const { stdout, stderr } = await b.command("status");
  assert.match(stdout + stderr, /abstract names.*epochd restart --drained changes them/);
  assert.match((await b.command("doctor")).stdout, /hot restart sockets +epoch 1 was joined with abstract names/);
  await drain(b);
  assert.deepEqual(await socketsOf(b), ["files", undefined]);
  traffic = here.traffic();
  // Mount the same state directory at another path in this pod, as a hostPath volume may be.
  const elsewhere = here.directory.at("elsewhere");
  Deno.mkdirSync(elsewhere, { mode: 0o700 });
  const mount = ["sh", "-c", `mount --bind "${here.stateDir}" "${elsewhere}" && exec "$@"`, "sh"];
  const c = here.pod("c", { under: mount, flags: [...ABSTRACT, "--state-dir", elsewhere] });
  await c.ready();
  assert.deepEqual(await socketsOf(c), ["files", "files"]);
  assertUnhurt(await traffic.stop());
  await drain(c);
  assert.deepEqual(await socketsOf(c), ["abstract", undefined]);
});
