// Two nodes of one fleet: a changed bootstrap reaches one after the other, and stops at the first that fails.

import assert from "node:assert/strict";
import { FleetLockServer } from "../../support/peers/fleet_lock.ts";
import type { Epochd } from "../../support/epochd.ts";
import { until } from "../../support/until.ts";
import { assertUnhurt, handoff, type Scene, scene } from "../scene.ts";

interface Place {
  readonly place: string;
  readonly why?: string;
}

async function statusOf(epochd: Epochd): Promise<{ gate: Place; waiting?: { reason: string; why?: string } }> {
  const status = await epochd.status() as { services: { envoy: Awaited<ReturnType<typeof statusOf>> } };
  return status.services.envoy;
}

const startNode = (node: Scene, id: string, server: FleetLockServer) =>
  node.start({ extraArguments: ["--gate-url", server.url, "--gate-group", "edge", "--gate-id", id] });

Deno.test("an edit on two nodes, one place + one after the other; a failure stops the second until it is released", async () => {
  await using server = new FleetLockServer(1);
  await using a = scene();
  await using b = scene();
  let [first, second] = [await startNode(a, "a", server), await startNode(b, "b", server)];
  const traffic = [a.traffic(), b.traffic()];
  for (const node of [a, b]) node.edit({ generation: "second" });
  await Promise.all([handoff(first, 1), handoff(second, 1)]);
  await Promise.all([first, second].map((node) => node.waitForEvent("gate_left")));
  assert.equal(server.most, 1);
  assert.deepEqual([...server.holders], []);
  assert.deepEqual([...new Set(server.asked.map(({ group }) => group))], ["edge"]);
  for (const one of traffic) assertUnhurt(await one.stop());

  // Envoy would take it, and its port is taken.
  using taken = Deno.listen({ hostname: "127.0.0.1", port: 0 });
  const { port } = taken.addr as Deno.NetAddr;
  a.edit({ generation: "third", extraListenPorts: [port] });
  await first.waitForEvent("gate_kept");
  b.edit({ generation: "third" });
  const closed = await until("the second node waits", async () => (await statusOf(second)).waiting?.why);
  assert.match(closed, /all 1 semaphore slots currently locked/);
  const kept = await statusOf(first);
  assert.equal(kept.gate.place, "kept");
  assert.match(String(kept.gate.why), new RegExp(String(port)));
  assert.match((await second.command("gate", "status")).stdout, /at the gate of the fleet: http.*locked/);

  // The next epochd of the node keeps the place, and starts with what was let through last.
  first.signal("SIGKILL");
  await first.exit;
  await until("its Envoys have ended", () => first.envoyPids().length === 0);
  first = await startNode(a, "a", server);
  assert.equal((await statusOf(first)).gate.place, "kept");
  assert.deepEqual([...server.holders], ["a"]);
  assert.equal(await (await fetch(`http://127.0.0.1:${a.listener.port}/`)).headers.get("x-generation"), "second");

  await first.waitForEvent("handoff_failed");
  const released = await first.command("gate", "release", "--reason", "understood");
  assert.deepEqual(released, { code: 0, stdout: "service envoy holds no place in its fleet\n", stderr: "" });
  await handoff(second, 2);
});

Deno.test("a file that names bootstraps + another one waits until it is named, and a person does not wait", async () => {
  await using node = scene();
  const file = node.directory.at("admitted");
  Deno.writeTextFileSync(file, "");
  const epochd = await node.start({ extraArguments: ["--gate-approved", file] });
  node.edit({ generation: "second" });
  const why = await until("the edit waits", async () => (await statusOf(epochd)).waiting?.why);
  const [digest] = /(?<=bootstrap )[0-9a-f]{12}/.exec(why) ?? [];
  assert.equal(why, `bootstrap ${digest} is not admitted yet, ${file} names none`);
  Deno.writeTextFileSync(file, `${digest}\n`);
  await handoff(epochd, 1);
  node.edit({ generation: "third" });
  await until("the next edit waits", async () => (await statusOf(epochd)).waiting?.why);
  const restarted = await epochd.command("restart", "--wait=live");
  assert.equal(restarted.code, 0, restarted.stderr);
  assert.deepEqual(epochd.log.events.filter(({ event }) => event === "gate_kept"), []);
});

Deno.test("a node without a state + starts with what the fleet had last, and takes the edit when that is named", async () => {
  await using node = scene();
  const fleets = node.edit({ generation: "first" }, node.directory.at("fleets.yaml"));
  node.edit({ generation: "second" });
  const admitted = node.directory.write("admitted", "");
  const generation = async () => {
    const answer = await fetch(`http://127.0.0.1:${node.listener.port}/direct`, { headers: { connection: "close" } });
    await answer.body?.cancel();
    return answer.headers.get("x-generation");
  };
  const extraArguments = ["--gate-approved", admitted, "--gate-bootstrap", fleets];
  const epochd = await node.start({ extraArguments });
  await epochd.waitForEvent("fleet_bootstrap_taken");
  const why = await until("the edit waits", async () => (await statusOf(epochd)).waiting?.why);
  assert.equal(await generation(), "first");
  const [digest] = /(?<=bootstrap )[0-9a-f]{12}/.exec(why) ?? [];
  Deno.writeTextFileSync(admitted, `${digest}`);
  await handoff(epochd, 1);
  // The old one may take a connection that was on its way.
  await until("the edit serves", async () => await generation() === "second");
});

Deno.test("a node of a new fleet, which has no bootstrap yet + starts with the configured one, and says so", async () => {
  await using node = scene();
  const fleets = node.directory.at("fleets.yaml");
  const extraArguments = ["--gate-approved", node.directory.at("admitted"), "--gate-bootstrap", fleets];
  const epochd = await node.start({ extraArguments });
  const { why } = await epochd.waitForEvent("started_unadmitted");
  assert.match(String(why), new RegExp(`^read ${fleets}: no such file`, "i"));
});

Deno.test("a gate that stays silent + the handoff goes on without it where that is asked for", async () => {
  await using server = new FleetLockServer(1);
  await using node = scene();
  const away = ["--gate-url", server.url, "--gate-wait", "1s", "--gate-when-unreachable", "go"];
  const epochd = await node.start({ extraArguments: away });
  server.trouble = "loses_answers";
  node.edit({ generation: "second" });
  await handoff(epochd, 1);
  const passed = await epochd.waitForEvent("gate_passed");
  assert.equal(passed.isAway, true);
  // It had given the place, and the answer was lost.
  assert.equal(server.holders.size, 1);
  server.trouble = undefined;
  await until("the place is given back", () => server.holders.size === 0);
});
