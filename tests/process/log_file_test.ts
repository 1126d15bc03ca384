import assert from "node:assert/strict";
import { until, within } from "../support/until.ts";
import { scene } from "./scene.ts";

Deno.test("--log-file writes epochd's log to a file and reopens it on SIGUSR1", async () => {
  await using here = scene();
  const path = here.directory.at("epochd.log");
  const wrong = here.start({ extraArguments: ["--log-file", here.directory.at("none", "epochd.log")] });
  assert.equal((await within("epochd's exit", wrong.exit)).code, 2);
  assert.match(String(wrong.log.events[0]?.problem), /^log file .*none\/epochd\.log: .*none does not exist$/);
  const epochd = here.start({ extraArguments: ["--log-file", path] });
  const events = (of = path) =>
    Deno.readTextFileSync(of).trimEnd().split("\n").map((line) => (JSON.parse(line) as { event: string }).event);
  await until("the service is ready", () => events().includes("ready_changed"));
  assert.deepEqual(epochd.log.events, [], "epochd must not also log to stderr");
  Deno.renameSync(path, `${path}.1`);
  epochd.signal("SIGUSR1");
  await until("the log file is recreated", () => events().includes("signal_received"));
  assert.ok(!events(`${path}.1`).includes("signal_received"));
  epochd.signal("SIGTERM");
  assert.equal((await within("epochd's exit", epochd.exit)).code, 0);
  assert.equal(events().at(-1), "supervisor_ended");
});
