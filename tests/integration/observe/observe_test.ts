/**
 * Tests a supervisor's metrics, history, events, traces and `status --watch` with a real Envoy.
 *
 * @module
 */
import assert from "node:assert/strict";
import { createHash } from "node:crypto";
import { existsSync } from "node:fs";
import type { HandoffRecord } from "../../../lib/observe/handoff_history/handoff_tracker.ts";
import { envoyPath } from "../../support/envoy/envoys.ts";
import { type Epochd, epochdCommand } from "../../support/epochd.ts";
import { fetchOnce } from "../../support/traffic/http_client.ts";
import { holdStream } from "../../support/traffic/held_stream.ts";
import { until, within } from "../../support/until.ts";
import { createFixture, waitForHandoff } from "../fixture.ts";

const SHORT_DRAIN = { drainTimeMs: 1_000, parentShutdownTimeMs: 3_000 };

async function scrapeMetrics(epochd: Epochd): Promise<string> {
  const { status, body } = await fetchOnce({ path: epochd.apiSocket }, { path: "/metrics" });
  assert.equal(status, 200);
  return body;
}

function findSeriesValue(text: string, series: string): number {
  const line = text.split("\n").find((one) => one.startsWith(`${series} `));
  return line === undefined ? NaN : Number(line.slice(series.length + 1));
}

/** Starts a long-running epochd CLI command and collects its output while it runs. */
function startCliCommand(epochd: Epochd, ...args: string[]) {
  const [path, ...first] = epochdCommand();
  const [name = "", ...rest] = args;
  const child = new Deno.Command(path, {
    args: [...first, name, "--api-socket", epochd.apiSocket, ...rest],
    stdin: "null",
    stdout: "piped",
    stderr: "piped",
  }).spawn();
  let stdout = "";
  const read = (async () => {
    for await (const text of child.stdout.pipeThrough(new TextDecoderStream())) stdout += text;
  })();
  const stderr = new Response(child.stderr).text();
  return {
    get stdout() {
      return stdout;
    },
    kill: (signal: Deno.Signal) => child.kill(signal),
    async waitForExit() {
      const { code } = await within(`the exit of epochd ${args.join(" ")}`, child.status);
      await read;
      return { code, stdout, stderr: await stderr };
    },
  };
}

Deno.test("metrics count the first start, a successful handoff and a refused one", async () => {
  await using fixture = createFixture();
  const epochd = await fixture.start(SHORT_DRAIN);
  epochd.signal("SIGHUP");
  await waitForHandoff(epochd, 1, "done");
  fixture.editBootstrap({ change: (bootstrap) => bootstrap.no_such_field = 1 });
  await epochd.waitForEvent("handoff_failed");
  const text = await scrapeMetrics(epochd);
  const getMetric = (name: string, labels = "") => findSeriesValue(text, `epochd_${name}{service="envoy"${labels}}`);
  assert.equal(getMetric("epochs_spawned_total"), 2);
  assert.equal(getMetric("handoffs_total", ',source="signal",result="live"'), 1);
  assert.equal(getMetric("handoffs_total", ',source="bootstrap",result="failed"'), 1);
  assert.equal(getMetric("refusals_total", ',reason="bootstrap_invalid"'), 1);
  assert.equal(getMetric("child_exits_total", ',role="predecessor",how="clean"'), 1);
  assert.equal(getMetric("epoch_start_seconds_count"), 2);
  assert.equal(getMetric("drain_seconds_count"), 1);
  assert.ok(getMetric("drain_seconds_sum") >= 1, text);
  assert.deepEqual([
    getMetric("ready"),
    getMetric("sync_state", ',state="refused"'),
    getMetric("epoch", ',envoy_version="1.40.2"'),
  ], [
    1,
    1,
    1,
  ]);
  const again = await scrapeMetrics(epochd);
  assert.equal(findSeriesValue(again, 'epochd_api_requests_total{route="/metrics",method="GET",code="200"}'), 1);
});

Deno.test("a refused bootstrap is no longer counted once the file is fixed", async () => {
  await using fixture = createFixture();
  const epochd = await fixture.start(SHORT_DRAIN);
  fixture.editBootstrap({ change: (bootstrap) => bootstrap.no_such_field = 1 });
  await epochd.waitForEvent("handoff_failed");
  fixture.editBootstrap({ generation: "fixed" });
  await epochd.waitForEvent("handoff_live");
  assert.equal(findSeriesValue(await scrapeMetrics(epochd), 'epochd_sync_state{service="envoy",state="refused"}'), 0);
});

Deno.test("history records a handoff's caller, versions, durations and connections, and is readable after epochd exits", async () => {
  await using fixture = createFixture();
  const epochd = await fixture.start({ drainTimeMs: 1_000, parentShutdownTimeMs: 600_000 });
  const held = [0, 1].map(() => holdStream({ target: fixture.listener }));
  await Promise.all(held.map(({ opened }) => opened));
  const result = await epochd.command("restart", "--wait");
  assert.equal(result.code, 0, result.stderr);
  const waitForFirstHandoff = (what: string, matches: (entry: HandoffRecord) => boolean) =>
    until(what, async () => {
      const { body } = await fetchOnce({ path: epochd.apiSocket }, { path: "/v1/history?kind=handoff" });
      return (JSON.parse(body).entries as HandoffRecord[]).find((entry) => entry.handoff === 1 && matches(entry));
    });
  await waitForFirstHandoff("the drain's connections are known", (entry) => entry.connectionsAtDrain === 2);
  // The second handoff ends before the first.
  epochd.signal("SIGHUP");
  await waitForHandoff(epochd, 2, "done");
  const open = await epochd.command("history");
  assert.match(open.stdout, /envoy 1 -> 2 +done +signal +SIGHUP .*, 0 cut/);
  assert.match(open.stdout, /envoy 0 -> 1 +in progress +api +uid .*, pid \d+ \(\S+\) +LIVE after .*, 2 left/);
  const draining = await scrapeMetrics(epochd);
  assert.ok(findSeriesValue(draining, 'epochd_draining_epoch_deadline_seconds{service="envoy",epoch="0"}') > 400);
  assert.equal((await epochd.command("terminate", "0")).code, 0);
  const past = await waitForFirstHandoff("the handoff has ended", ({ outcome }) => outcome === "cut_short");
  const { from, to, source, who, envoyVersion, fromVersion, connectionsAtEnd, cutReason, pid } = past;
  assert.deepEqual({ from, to, source, who }, { from: 0, to: 1, source: "api", who: "unix socket" });
  assert.deepEqual([fromVersion, envoyVersion, pid], ["1.40.2", "1.40.2", epochd.pid]);
  assert.deepEqual([connectionsAtEnd, cutReason], [2, "request"]);
  assert.ok(past.drainMs! > 1_000 && past.liveMs! > 10 && past.preflightMs! > 0, JSON.stringify(past));
  const cutSeries = 'epochd_connections_cut_total{service="envoy",reason="request"}';
  assert.equal(findSeriesValue(await scrapeMetrics(epochd), cutSeries), 2);
  assert.match(open.stdout, /\n1 \* .* revision +running +start/);
  epochd.signal("SIGTERM");
  await epochd.exit;
  const without = await epochd.command("history", "--state-dir", epochd.stateDir);
  assert.match(without.stdout, /envoy 1 -> 2 +done +signal/);
  assert.match(without.stdout, /envoy 0 -> 1 +cut short .*, 2 connections drained, 2 cut \(request\), Envoy 1\.40\.2/);
});

Deno.test("the Envoy binary's SHA-256 appears in status, history, log and metrics once it is computed", async () => {
  await using fixture = createFixture();
  const epochd = await fixture.start(SHORT_DRAIN);
  const sha256 = createHash("sha256").update(Deno.readFileSync(envoyPath("1.40.2"))).digest("hex");
  assert.equal((await epochd.waitForEvent("executable_hashed")).sha256, sha256);
  const { services } = await epochd.status() as { services: { envoy: { epochs: { binaryDigest: string }[] } } };
  assert.equal(services.envoy.epochs[0]?.binaryDigest, sha256);
  epochd.signal("SIGHUP");
  await waitForHandoff(epochd, 1, "done");
  assert.equal((await epochd.waitForEvent("preflight_passed")).binaryDigest, sha256);
  const [entry] = JSON.parse((await epochd.command("history", "--kind", "handoff", "--json")).stdout);
  assert.equal(entry.binaryDigest, sha256);
  const text = await scrapeMetrics(epochd);
  const labels = `service="envoy",bootstrap_digest="${entry.bootstrapDigest}",executable_digest="${sha256}"`;
  assert.equal(findSeriesValue(text, `epochd_epoch_info{${labels}}`), 1);
});

Deno.test("events prints past events, and --follow exits with 0 on SIGINT or when the supervisor exits", async () => {
  await using fixture = createFixture();
  const epochd = await fixture.start(SHORT_DRAIN);
  const past = await epochd.command("events");
  assert.deepEqual([past.code, past.stderr], [0, ""]);
  assert.match(past.stdout, /INFO {2}envoy: epoch 0 is LIVE/);
  const lines = (await epochd.command("events", "--json", "--last", "3")).stdout.trimEnd().split("\n").map((line) =>
    JSON.parse(line)
  );
  assert.deepEqual(lines.map(({ event }) => event).includes("epoch_live"), true);
  const stopped = startCliCommand(epochd, "events", "--follow");
  const whole = startCliCommand(epochd, "events", "--follow", "--last", "0", "--json");
  await until("the past events are printed", () => stopped.stdout.includes("epoch 0 is LIVE"));
  epochd.signal("SIGHUP");
  await until("the new events are printed", () => stopped.stdout.includes("handoff 1 completed"));
  stopped.kill("SIGINT");
  assert.deepEqual({ ...await stopped.waitForExit(), stdout: "" }, { code: 0, stdout: "", stderr: "" });
  epochd.signal("SIGTERM");
  const { code, stdout, stderr } = await whole.waitForExit();
  assert.deepEqual([code, stderr], [0, "the supervisor has exited\n"]);
  const seen = stdout.trimEnd().split("\n").map((line) => JSON.parse(line));
  assert.ok(
    !seen.some(({ epoch, event }) => event === "epoch_live" && epoch === 0),
    "--last 0 must print no past events",
  );
  assert.ok(seen.some(({ event }) => event === "handoff_done"));
  assert.deepEqual(
    seen.map(({ seq }) => seq),
    seen.map((_, at) => seen[0].seq + at),
    "the sequence numbers must have no gaps",
  );
  const other = await epochd.command("events", "--service", "edge");
  assert.equal(other.code, 1, "the command must fail without a supervisor");
});

Deno.test("status --watch on a pipe prints one line per change, with connection counts and drain time left", async () => {
  await using fixture = createFixture();
  const epochd = await fixture.start({ drainTimeMs: 1_000, parentShutdownTimeMs: 600_000 });
  const stream = holdStream({ target: fixture.listener });
  await stream.opened;
  const watching = startCliCommand(epochd, "status", "--watch");
  await until(
    "the watch shows the connection",
    () => /envoy: serving, ready, newest 0 \(1 connections\)/.test(watching.stdout),
  );
  epochd.signal("SIGHUP");
  await until(
    "the watch shows the draining predecessor",
    () =>
      /serving \(predecessor_drains\), ready, newest 1 \(\d+ connections\), predecessor 0 \(1 connections\); epoch 0 draining for .* \(1 connection, \d+ MiB, deadline in \d+m\d+s\)/
        .test(watching.stdout),
  ).catch((error) => assert.fail(`${error}\n${watching.stdout}`));
  await stream.finish();
  await waitForHandoff(epochd, 1, "done");
  await until(
    "the watch shows only the new epoch",
    () => /serving, ready, newest 1 \(\d+ connections\)\n$/.test(watching.stdout),
  );
  assert.ok(!watching.stdout.includes("\x1b"), "piped output must contain no escape sequences");
  watching.kill("SIGINT");
  assert.equal((await watching.waitForExit()).code, 0);
});

Deno.test("status --watch on a terminal uses the alternate screen and restores it on Ctrl-C", {
  ignore: !existsSync("/usr/bin/script"),
}, async () => {
  await using fixture = createFixture();
  const epochd = await fixture.start({ drainTimeMs: 2_000, parentShutdownTimeMs: 600_000 });
  const stream = holdStream({ target: fixture.listener });
  await stream.opened;
  const command = [...epochdCommand(), "status", "--watch", "--api-socket", epochd.apiSocket].join(" ");
  const child = new Deno.Command("/usr/bin/script", {
    args: ["-qfec", `stty rows 30 columns 140; exec ${command}`, "/dev/null"],
    stdin: "piped",
    stdout: "piped",
    stderr: "null",
    env: { TERM: "xterm" },
  }).spawn();
  let seen = "";
  const read = (async () => {
    for await (const text of child.stdout.pipeThrough(new TextDecoderStream())) seen += text;
  })();
  await until("the table is drawn", () => seen.includes("CONNECTIONS"));
  epochd.signal("SIGHUP");
  await until("the drain countdown is shown", () => /epoch 0 drains .*#.*ends in \d/.test(seen));
  await stream.finish();
  await waitForHandoff(epochd, 1, "done");
  await until(
    "the completed handoff is shown",
    // deno-lint-ignore no-control-regex
    () => /envoy 0 -> 1 +done +signal/.test(seen.replaceAll(/\x1b\[[0-9;]*m/g, "")),
  );
  const writer = child.stdin.getWriter();
  await writer.write(Uint8Array.of(3));
  const { code } = await within("the watch command's exit", child.status);
  await writer.close().catch(() => {});
  await read;
  assert.equal(code, 0);
  assert.ok(
    seen.includes("\x1b[?1049h") && seen.trimEnd().endsWith("\x1b[?1049l"),
    "the original screen must be restored",
  );
});
