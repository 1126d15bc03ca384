/**
 * Tests where pods keep their hot restart sockets.
 *
 * @module
 */

import assert from "node:assert/strict";
import { EpochDirectories } from "../../../lib/adapters/relay/epoch_directories.ts";
import { listHotRestartSockets } from "../../support/envoy/base_ids.ts";
import { assertNoFailures, assertStreamCompletes } from "../fixture.ts";
import { createNodeFixture, type NodeFixture } from "./support/node_fixture.ts";
import type { Pod } from "./support/pod.ts";

/** Starts a pod that has the node's state directory at another path, as a hostPath volume may be. */
function startPodWithMount(node: NodeFixture, name: string, mountPoint: string): Pod {
  const path = node.directory.at(mountPoint);
  Deno.mkdirSync(path, { mode: 0o700 });
  // Hide the original path, so that nothing can depend on it.
  const script = `mount --bind "$1" "$2" && mount -t tmpfs none "$1" && shift 2 && exec "$@"`;
  return node.startPod(name, { wrapper: ["sh", "-c", script, "sh", node.stateDir, path], stateDir: path });
}

Deno.test("pods hand over through private sockets, wherever they have mounted the state directory", async () => {
  await using node = createNodeFixture();
  let old = node.startPod("a");
  await old.waitForReady();
  const traffic = node.startTraffic({ requestsPerSecond: 100 });
  for (const [epoch, name] of ["b", "c"].entries()) {
    const held = await node.openStream();
    const next = startPodWithMount(node, name, `of-${name}`);
    await next.waitForDrainingStreams([epoch]);
    // Envoy accepts Terminate on its parent socket. The only abstract names are the unused ones that reserve the base id.
    assert.deepEqual(listHotRestartSockets(node.baseId).filter((one) => !one.includes("socket_child_")), []);
    await assertStreamCompletes(held);
    await next.waitForReady();
    assert.equal(await old.stop(), 0);
    old = next;
  }
  assertNoFailures(await traffic.stop());
  assert.equal(await old.stop(), 0);
  assert.deepEqual(new EpochDirectories(node.stateDir, node.baseId).listAll(), []);
});

Deno.test("pods hand over if the state directory's path is too long for sockets in one of them", async () => {
  await using node = createNodeFixture();
  let old = node.startPod("a");
  await old.waitForReady();
  const traffic = node.startTraffic({ requestsPerSecond: 100 });
  for (const [epoch, mountPoint] of ["x".repeat(100), "short"].entries()) {
    const held = await node.openStream();
    const next = startPodWithMount(node, `p${epoch}`, mountPoint);
    assert.equal((await next.waitForEvent("epoch_live")).epoch, epoch + 1);
    await next.waitForDrainingStreams([epoch]);
    await assertStreamCompletes(held);
    await next.waitForReady();
    assert.equal(await old.stop(), 0);
    old = next;
  }
  assertNoFailures(await traffic.stop());
  assert.equal(await old.stop(), 0);
  assert.deepEqual(new EpochDirectories(node.stateDir, node.baseId).listAll(), []);
});
