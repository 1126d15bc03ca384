/**
 * Runs epochd-bench against epochd and expects no dropped requests.
 *
 * @module
 */
import assert from "node:assert/strict";
import { chooseLoadGenerator, startBackgroundHttpLoad } from "../../bench/meter/load/load.ts";
import { meterMarkdown, plotScenario } from "../../bench/meter/results/markdown.ts";
import { EPOCHD_DEFAULT_TIMES } from "../../bench/meter/options.ts";
import { runDropMeterScenarios } from "../../bench/meter/run.ts";
import { freePort } from "../support/ports.ts";
import { until } from "../support/until.ts";
import { startUpstream } from "../support/traffic/upstream.ts";
import { findProtocolRow, ignoreProgress, SHORT_RUN, TESTED_PROTOCOLS } from "./helpers.ts";

Deno.test("epochd-bench finds no drops in any protocol during handoffs, and counts graceful closes separately", async () => {
  const report = await runDropMeterScenarios(SHORT_RUN, ignoreProgress);
  const [restart] = report.scenarios;
  assert.ok(restart !== undefined && report.scenarios.length === 1);
  assert.equal(restart.problem, undefined);
  assert.deepEqual(restart.marks.map(({ kind }) => kind), ["handoff", "handoff"]);
  assert.deepEqual([restart.drops, restart.losses.filter(({ limit }) => limit === undefined)], [0, []]);
  for (const protocol of [...TESTED_PROTOCOLS, "load"] as const) {
    const { sent, answered, limits } = findProtocolRow(restart, protocol);
    const own = Object.values(limits).reduce((sum, count) => sum + count, 0);
    assert.ok(answered > 0, `${protocol} got no responses`);
    assert.equal(
      sent,
      answered + own,
      `${protocol}: sent ${sent}, answered ${answered}, lost to Envoy's own limits ${own}`,
    );
  }
  for (const protocol of ["h1-keep-alive", "h2", "tls", "load"] as const) {
    assert.ok(findProtocolRow(restart, protocol).closeNotices > 0, `${protocol} never got a graceful close from Envoy`);
  }
  for (const protocol of TESTED_PROTOCOLS.filter((name) => name !== "h1-new")) {
    assert.ok(
      findProtocolRow(restart, protocol).heldAcross > 0,
      `no ${protocol} connection stayed open across a handoff`,
    );
  }
  assert.ok(
    findProtocolRow(restart, "tcp-for-ever").limits.parent_shutdown! > 0,
    "an endless TCP connection must be cut at parent shutdown",
  );
  assert.match(meterMarkdown(report), /in-place restarts \(SIGHUP\)/);
  assert.doesNotMatch(plotScenario(restart), /NaN|undefined/);
});

Deno.test("epochd-bench finds no drops when one supervisor hands off to another", async () => {
  const [roll] = (await runDropMeterScenarios({ ...SHORT_RUN, scenarios: ["roll"] }, ignoreProgress)).scenarios;
  assert.deepEqual(roll?.marks.map(({ kind }) => kind), ["handoff", "handoff"]);
  assert.deepEqual([roll?.drops, roll?.losses.filter(({ limit }) => limit === undefined)], [0, []]);
});

Deno.test("epochd-bench finds no drops with epochd's default settings", async () => {
  const options = { ...SHORT_RUN, ...EPOCHD_DEFAULT_TIMES, handoffs: 1, requestsPerSecond: 100 };
  const [restart] = (await runDropMeterScenarios(options, ignoreProgress)).scenarios;
  assert.deepEqual(restart?.marks.map(({ kind }) => kind), ["handoff"]);
  assert.deepEqual([restart?.drops, restart?.losses.filter(({ limit }) => limit === undefined)], [0, []]);
});

for (const tool of new Set(["deno", chooseLoadGenerator()] as const)) {
  Deno.test(`the ${tool} load generator keeps sending after the server restarts`, async () => {
    const port = freePort();
    const servers = [startUpstream(port)];
    const url = `http://127.0.0.1:${port}/`;
    const load = startBackgroundHttpLoad({ url, requestsPerSecond: 300, leave: false }, tool);
    try {
      const countServed = () => servers.at(-1)!.requests;
      await until("the first server has received requests", () => countServed() > 300);
      await servers[0]![Symbol.asyncDispose]();
      servers.push(startUpstream(port));
      await until("the second server has received requests", () => countServed() > 300);
    } finally {
      const report = await load.stop();
      await servers.at(-1)![Symbol.asyncDispose]();
      assert.equal(report.tool, tool);
      assert.ok(report.responses.length > 600, `only ${report.responses.length} responses`);
      assert.deepEqual(report.wrong, []);
    }
  });
}
