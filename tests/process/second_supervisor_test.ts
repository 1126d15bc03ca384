/**
 * Tests a second supervisor with the same paths. The first must keep its API socket and ready marker.
 *
 * @module
 */
import assert from "node:assert/strict";
import { writeBootstrap } from "../support/envoy/bootstrap.ts";
import { type Epochd, runEpochd } from "../support/epochd.ts";
import { fetchOnce } from "../support/traffic/http_client.ts";
import { freePort } from "../support/ports.ts";
import { pause, until, within } from "../support/until.ts";
import { createFakeEnvoyFixture, findEvents } from "./fixture.ts";

/** Returns the pid of the supervisor that responds on the API socket path. */
async function fetchApiOwnerPid(epochd: Epochd): Promise<number> {
  return JSON.parse((await fetchOnce({ path: epochd.apiSocket }, { path: "/v1/status" })).body).pid;
}

Deno.test("a second supervisor with the same arguments is refused and leaves the first one's API socket and marker intact", async () => {
  await using fixture = createFakeEnvoyFixture();
  const first = fixture.start();
  await first.waitForEvent("ready_changed", ({ ready }) => ready === true);
  await until("the first supervisor's ready marker exists", () => Deno.statSync(first.readyMarker).isFile);
  await until("the first supervisor's API responds", () => fetchApiOwnerPid(first));
  const run = (readyMarker: string) =>
    runEpochd([
      "run",
      ...[
        "--envoy-path",
        fixture.envoy.path,
        "--envoy-config",
        fixture.bootstrapPath,
        "--base-id",
        String(first.baseId),
      ],
      ...["--concurrency", "1", "--drain-time", "1s", "--parent-shutdown-time", "2s"],
      ...["--state-dir", first.stateDir, "--api-socket", first.apiSocket, "--ready-marker", readyMarker],
    ]);

  const same = await run(first.readyMarker);
  assert.equal(same.code, 2, same.stderr);
  assert.match(same.stderr, new RegExp(`held by pid ${first.pid}, .*use a different --ready-marker`));
  assert.equal(await fetchApiOwnerPid(first), first.pid);
  assert.equal(Deno.readTextFileSync(first.readyMarker).trim().split(" ")[2], String(first.pid));

  const second = run(fixture.directory.at("other"));
  let isOver = false;
  const watched = (async () => {
    let polls = 0;
    for (; !isOver; polls++, await pause(20)) assert.equal(await fetchApiOwnerPid(first), first.pid);
    return polls;
  })();
  const refused = await second.finally(() => isOver = true);
  assert.ok(await watched > 3);
  assert.equal(refused.code, 3, refused.stderr);
  assert.match(refused.stderr, /base_id_held/);
  assert.match(refused.stderr, new RegExp(`in use by the supervisor with pid ${first.pid}`));
  assert.doesNotMatch(refused.stderr, /removed the stale ready marker/);
  assert.equal(await fetchApiOwnerPid(first), first.pid);
  assert.deepEqual(findEvents(first, "api_link_held"), []);
});

Deno.test("a second supervisor takes over a shared API socket path when the first one exits", async () => {
  await using fixture = createFakeEnvoyFixture();
  const first = fixture.start();
  await first.waitForEvent("api_listening");
  const bootstrapPath = fixture.directory.at("second.yaml");
  writeBootstrap(bootstrapPath, { listenPort: 1, adminPort: freePort(), generation: "second" });
  const { at } = fixture.directory;
  const second = fixture.start({
    bootstrapPath,
    extraArguments: ["--state-dir", at("second"), "--ready-marker", at("second-ready")],
  });
  const held = await second.waitForEvent("api_link_held");
  assert.deepEqual([held.path, held.pid], [first.apiSocket, first.pid]);
  await second.waitForEvent("epoch_live");
  assert.equal(await fetchApiOwnerPid(first), first.pid);
  // While the first supervisor holds the shared API socket path, the second is reachable on its own socket.
  const own = await runEpochd(["status", "--json", "--api-socket", String(held.socket)]);
  assert.equal(JSON.parse(own.stdout).pid, second.pid, own.stderr);

  first.signal("SIGKILL");
  await within("the first supervisor's exit", first.exit);
  await second.waitForEvent("api_listening");
  assert.equal(await fetchApiOwnerPid(second), second.pid);
});
