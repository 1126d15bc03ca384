// Owns: supervisors that ask for different hot restart sockets: an epoch that is joined keeps those of its chain.

import assert from "node:assert/strict";
import { argvOf } from "../../support/system/procfs.ts";
import { until } from "../../support/until.ts";
import { assertUnhurt } from "../scene.ts";
import { node } from "./support/node.ts";
import type { Pod } from "./support/pod.ts";

const ABSTRACT = ["--hot-restart-sockets", "abstract"];

/** What its newest Envoy was told, and what the status says of it. */
async function socketsOf(pod: Pod): Promise<readonly [has: string, kept: unknown]> {
  const { pid } = await until("its Envoy", () => [...pod.envoys()].map(([, pid]) => ({ pid })).at(-1));
  return [argvOf(pid).includes("--socket-path") ? "files" : "abstract", (await pod.status()).keptSockets];
}

async function drain(pod: Pod): Promise<void> {
  const { code, stderr } = await pod.command("restart", "--drained", "--wait");
  assert.equal(code, 0, stderr);
}

Deno.test("a chain keeps its sockets from pod to pod + 0 failed, said in the status, and a drained restart changes them", async () => {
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
  // The same directory has another path in this pod, as hostPath volumes may have.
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
