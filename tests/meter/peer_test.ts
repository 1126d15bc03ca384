/**
 * Runs epochd-bench against other supervisors: it must detect their drops and report why they exited.
 *
 * @module
 */
import assert from "node:assert/strict";
import { meterMarkdown } from "../../bench/meter/results/markdown.ts";
import { runDropMeterScenarios } from "../../bench/meter/run.ts";
import { tempDir } from "../support/tempdir.ts";
import {
  buildOptionsForOtherSupervisor,
  buildSupervisorScript,
  findProtocolRow,
  ignoreProgress,
  SHORT_RUN,
  TESTED_PROTOCOLS,
} from "./helpers.ts";

/** Shell command that kills Envoy and stays down for longer than any client's interval between requests. */
const KILL_AND_PAUSE = "kill -9 $child; wait $child 2>/dev/null; sleep 0.6";
const example = decodeURIComponent(new URL("../../bench/meter/peer_example.sh", import.meta.url).pathname);

Deno.test("epochd-bench reports drops in every protocol for a supervisor that kills and restarts Envoy", async () => {
  await using directory = tempDir();
  const script = directory.write("kills.sh", buildSupervisorScript(KILL_AND_PAUSE));
  const report = await runDropMeterScenarios(
    { ...SHORT_RUN, ...buildOptionsForOtherSupervisor(script) },
    ignoreProgress,
  );
  const peer = report.scenarios.find(({ key }) => key === "peer");
  assert.ok(peer !== undefined);
  assert.deepEqual(peer.marks.map(({ kind }) => kind), ["replaced", "replaced"]);
  for (const protocol of ["websocket", "download", "upload", "grpc", "tcp", "tcp-for-ever"] as const) {
    assert.ok(
      findProtocolRow(peer, protocol).drops.reset! > 0,
      `${protocol}: ${JSON.stringify(findProtocolRow(peer, protocol))}`,
    );
  }
  for (const protocol of TESTED_PROTOCOLS.filter((name) => name !== "udp" && name !== "h3")) {
    assert.ok(
      findProtocolRow(peer, protocol).drops.refused! > 0,
      `${protocol}: ${JSON.stringify(findProtocolRow(peer, protocol))}`,
    );
  }
  // Datagram protocols get no TCP reset, so their losses can show up as unanswered requests.
  for (const protocol of TESTED_PROTOCOLS.filter((name) => name === "udp" || name === "h3")) {
    const { drops } = findProtocolRow(peer, protocol);
    assert.ok(
      (drops.unanswered ?? 0) + (drops.reset ?? 0) > 0,
      `${protocol}: ${JSON.stringify(findProtocolRow(peer, protocol))}`,
    );
  }
  assert.ok(findProtocolRow(peer, "load").drops.reset! > 0);
  assert.deepEqual(peer.rows.map(({ limits }) => limits).filter((limits) => Object.keys(limits).length > 0), []);
  assert.ok(peer.dropsAtMs.length > 0);
  assert.match(meterMarkdown(report), /2 times the old Envoy was gone before the new one was LIVE/);
});

Deno.test("epochd-bench finds no drops for the example supervisor, which hot restarts on SIGHUP", async () => {
  const peer = `bash ${example} {envoy} {bootstrap} {base_id} {drain_s} {parent_shutdown_s}`;
  const options = { ...SHORT_RUN, peer, peerOnly: true, handoffs: 1 };
  const [seen] = (await runDropMeterScenarios(options, ignoreProgress)).scenarios;
  assert.deepEqual(seen?.marks.map(({ kind }) => kind), ["handoff"]);
  assert.deepEqual([seen?.drops, seen?.losses.filter(({ limit }) => limit === undefined)], [0, []]);
});

Deno.test("epochd-bench reports partial results and the reason if the supervisor exits on SIGHUP", async () => {
  await using directory = tempDir();
  const script = directory.write("ends.sh", buildSupervisorScript("echo no more; kill $child; exit 3"));
  const report = await runDropMeterScenarios(
    { ...SHORT_RUN, ...buildOptionsForOtherSupervisor(script) },
    ignoreProgress,
  );
  const peer = report.scenarios.find(({ key }) => key === "peer");
  assert.match(peer?.problem ?? "", /^no new Envoy after trigger 1: exit code 3\n.*no more/s);
  assert.deepEqual(peer?.marks.map(({ kind }) => kind), ["failed"]);
  assert.ok(peer!.drops > 0);
  assert.match(meterMarkdown(report), /\*\*Ended early\*\*: no new Envoy after trigger 1/);
});

Deno.test("epochd-bench fails with a clear error if the supervisor never starts Envoy", async () => {
  await assert.rejects(
    runDropMeterScenarios(
      { ...SHORT_RUN, scenarios: ["stop"], peerOnly: true, peer: "no-such-supervisor {envoy}" },
      ignoreProgress,
    ),
    /the supervisor exited before its Envoy was LIVE: exit code 127\n.*no-such-supervisor/s,
  );
});
