/**
 * Lints epochd's metrics with `promtool check metrics`.
 *
 * @module
 */
import assert from "node:assert/strict";
import { Metrics } from "../../lib/observe/metrics/metrics.ts";
import { createFixture } from "../integration/fixture.ts";
import { debianProgram } from "../support/system/debian_program.ts";
import { fetchOnce } from "../support/traffic/http_client.ts";

const promtool = debianProgram("promtool", "prometheus");
const { skipReason } = promtool;

async function runPromtoolCheck(text: string): Promise<string> {
  const child = new Deno.Command(promtool.path, {
    args: ["check", "metrics"],
    stdin: "piped",
    stdout: "piped",
    stderr: "piped",
  }).spawn();
  const writer = child.stdin.getWriter();
  await writer.write(new TextEncoder().encode(text));
  await writer.close();
  const { code, stdout, stderr } = await child.output();
  const decoder = new TextDecoder();
  return `${code} ${decoder.decode(stdout)}${decoder.decode(stderr)}`.trim();
}

function testUnlessSkipped(name: string, run: () => Promise<void>): void {
  Deno.test(skipReason === undefined ? name : `${name} (${skipReason})`, { ignore: skipReason !== undefined }, run);
}

testUnlessSkipped("promtool accepts the metrics of an epochd that runs a real Envoy", async () => {
  await using here = createFixture();
  const epochd = await here.start({ drainTimeMs: 1_000, parentShutdownTimeMs: 2_000 });
  assert.equal((await epochd.command("restart", "--wait")).code, 0);
  const { body, headers } = await fetchOnce({ path: epochd.apiSocket }, { path: "/metrics" });
  assert.match(headers.get("content-type") ?? "", /^text\/plain; version=0\.0\.4/);
  assert.match(body, /^epochd_handoffs_total\{service="envoy",source="api",result="live"\} 1$/m);
  assert.equal(await runPromtoolCheck(body), "0");
});

testUnlessSkipped("promtool rejects a metric that breaks its naming rules", async () => {
  const { text } = await new Metrics({
    status: () => ({}),
    droppedLogLines: () => 0,
    relayFailures: () => 0,
  }).render();
  assert.equal(await runPromtoolCheck(text), "0");
  assert.match(await runPromtoolCheck(`${text}# TYPE epochd_bad counter\nepochd_bad 1\n`), /^3 .*epochd_bad/s);
});
