/**
 * Tests that no client undoes a change, that no outage passes, and that rolled-back content stays away.
 *
 * @module
 */

import assert from "node:assert/strict";
import { createFixture, type Fixture } from "../fixture.ts";
import {
  applyChange,
  assertOutcome,
  assertRolledBack,
  editFilter,
  rewritePath,
  startClients,
  startWithErrorCheck,
} from "./error_fixture.ts";
import type { Json } from "../../support/envoy/listeners.ts";
import { fetchOnce } from "../../support/traffic/http_client.ts";
import { until } from "../../support/until.ts";
import { startEpochd } from "../../support/epochd.ts";
import { envoyPath } from "../../support/envoy/envoys.ts";

const OUTAGE = { change: rewritePath("/status?code=503") };

function getUrl({ listener }: Fixture, path = "/"): string {
  return `http://127.0.0.1:${listener.port}${path}`;
}

async function fetchStatusCode(fixture: Fixture): Promise<number> {
  return (await fetchOnce(fixture.listener, { path: "/" })).status;
}

Deno.test("malformed requests and a blocked client do not undo a change", async () => {
  await using fixture = createFixture();
  const epochd = await startWithErrorCheck(fixture, "4s");
  await using clients = startClients(getUrl(fixture), { requestsPerSecond: 60 });
  await using _blocked = startClients(getUrl(fixture, "/private"), { requestsPerSecond: 20 });
  await clients.waitFor(60);
  const change = (bootstrap: Json) =>
    editFilter(bootstrap).route_config.virtual_hosts[0].routes.unshift({
      match: { path: "/private" },
      direct_response: { status: 403 },
    });
  let hasEnded = false;
  const ended = applyChange(fixture, epochd, { change }).finally(() => hasEnded = true);
  const statusLines = new Set<string>();
  while (!hasEnded) {
    using connection = await Deno.connect({ hostname: "127.0.0.1", port: fixture.listener.port });
    await connection.write(
      new TextEncoder().encode("POST / HTTP/1.1\r\nhost: a\r\ntransfer-encoding: nonsense\r\n\r\n"),
    );
    const buffer = new Uint8Array(12);
    await connection.read(buffer);
    statusLines.add(new TextDecoder().decode(buffer));
    await clients.waitFor(3);
  }
  assert.deepEqual([...statusLines], ["HTTP/1.1 501"]);
  assertOutcome(await ended, "passed", /requests succeeded/);
});

Deno.test("with the default settings an outage fails its probation, and epochd names the rollback command", async () => {
  await using fixture = createFixture();
  const epochd = await fixture.start({ drainTimeMs: 1_000 });
  await using clients = startClients(getUrl(fixture));
  await clients.waitFor(40);
  const ended = await applyChange(fixture, epochd, OUTAGE);
  assertOutcome(ended, "failed", /were 5xx|failed upstream/);
  assert.match(String(ended.msg), /nothing was rolled back: run `epochd rollback`/);
  assert.match((await epochd.command("status")).stdout, /probation of epoch 1: failed.*run `epochd rollback`/);
  const { body } = await fetchOnce({ path: epochd.apiSocket }, { path: "/metrics" });
  assert.match(body, /^epochd_sync_state\{service="envoy",state="failing"\} 1$/m);
  assert.equal(await fetchStatusCode(fixture), 503);
  assert.equal((await epochd.command("rollback", "--wait")).code, 0);
  await clients.waitFor(10);
});

Deno.test("a change that is on probation when epochd stops can still be rolled back after the next start", async () => {
  await using fixture = createFixture();
  const first = await startWithErrorCheck(fixture, "10m");
  fixture.editBootstrap(OUTAGE);
  await first.waitForEvent("handoff_live");
  first.signal("SIGTERM");
  await first.exit;
  const epochd = await startWithErrorCheck(fixture, "10m");
  await using clients = startClients(getUrl(fixture));
  await assertRolledBack(epochd, await epochd.waitForEvent("probation_ended"), /were 5xx|failed upstream/);
  await clients.waitFor(10);
});

Deno.test("SIGHUP, restart and reload keep a rolled-back bootstrap away, and restart --force applies it", async () => {
  await using fixture = createFixture();
  const epochd = await startWithErrorCheck(fixture, "10m");
  {
    await using clients = startClients(getUrl(fixture));
    await clients.waitFor(40);
    const ended = await applyChange(fixture, epochd, OUTAGE);
    assert.match(String(ended.msg), /`epochd restart --force`, which skips the error check/);
    await assertRolledBack(epochd, ended, /were 5xx|failed upstream/);
  }
  epochd.signal("SIGHUP");
  await epochd.waitForEvent("rolled_back_file_ignored");
  await epochd.waitForEvent("handoff_live", ({ to }) => to === 3);
  const advice = /envoy\.yaml .*was rolled back[^]*`epochd restart --force`/;
  for (const command of ["restart", "reload"]) {
    const { code, stderr } = await epochd.command(command, "--wait");
    assert.deepEqual([code, await fetchStatusCode(fixture)], [0, 200], stderr);
    assert.match(stderr, advice);
  }
  for (const command of ["status", "doctor"]) assert.match((await epochd.command(command)).stdout, advice);
  assert.equal((await epochd.command("restart", "--force", "--wait")).code, 0);
  await until("the file is applied", async () => await fetchStatusCode(fixture) === 503);
});

Deno.test("a rolled-back bootstrap does not return while the last good one cannot bind its port", async () => {
  await using fixture = createFixture();
  const first = await startWithErrorCheck(fixture, "10m");
  fixture.editBootstrap(OUTAGE);
  await first.waitForEvent("handoff_live");
  assert.equal((await first.command("rollback", "--wait")).code, 0);
  first.signal("SIGTERM");
  await first.exit;
  {
    using _busy = Deno.listen({ hostname: "127.0.0.1", port: fixture.listener.port });
    for (let start = 0; start < 2; start++) {
      const { bootstrapPath, directory } = fixture;
      await using refused = startEpochd({ envoyPath: envoyPath(), bootstrapPath, directory });
      assert.equal((await refused.exit).code, 3);
    }
  }
  await startWithErrorCheck(fixture, "10m");
  assert.equal(await fetchStatusCode(fixture), 200);
});
