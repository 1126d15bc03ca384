import assert from "node:assert/strict";
import { until, within } from "../support/until.ts";
import { createFakeEnvoyFixture } from "./fixture.ts";

Deno.test("--log-file writes epochd's log to a file and reopens it on SIGUSR1", async () => {
  await using fixture = createFakeEnvoyFixture();
  const path = fixture.directory.at("epochd.log");
  const wrong = fixture.start({ extraArguments: ["--log-file", fixture.directory.at("none", "epochd.log")] });
  assert.equal((await within("epochd's exit", wrong.exit)).code, 2);
  assert.match(String(wrong.log.events[0]?.problem), /^log file .*none\/epochd\.log: .*none does not exist$/);
  const epochd = fixture.start({ extraArguments: ["--log-file", path] });
  const readEventNames = (file = path) =>
    Deno.readTextFileSync(file).trimEnd().split("\n").map((line) => (JSON.parse(line) as { event: string }).event);
  await until("the service is ready", () => readEventNames().includes("ready_changed"));
  assert.deepEqual(epochd.log.events, [], "epochd must not also log to stderr");
  Deno.renameSync(path, `${path}.1`);
  epochd.signal("SIGUSR1");
  await until("the log file is recreated", () => readEventNames().includes("signal_received"));
  assert.ok(!readEventNames(`${path}.1`).includes("signal_received"));
  epochd.signal("SIGTERM");
  assert.equal((await within("epochd's exit", epochd.exit)).code, 0);
  assert.equal(readEventNames().at(-1), "supervisor_exited");
});
