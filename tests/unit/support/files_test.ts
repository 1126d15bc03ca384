import assert from "node:assert/strict";
import { parse } from "yaml";
import { bootstrap, bootstrapText, writeBootstrap } from "../../support/envoy/bootstrap.ts";
import { LogLines } from "../../support/log_lines.ts";
import * as procfs from "../../support/system/procfs.ts";
import { tempDir } from "../../support/tempdir.ts";
import { until } from "../../support/until.ts";

Deno.test("a temporary directory is removed on disposal, which tolerates it being gone already", async () => {
  let path = "";
  {
    await using scratch = tempDir();
    path = scratch.path;
    assert.equal(Deno.readTextFileSync(scratch.write("a/b.txt", "text")), "text");
  }
  assert.throws(() => Deno.statSync(path), Deno.errors.NotFound);
  await using gone = tempDir();
  Deno.removeSync(gone.path);
});

Deno.test("a generated bootstrap has the same content in YAML and JSON", async () => {
  const options = { listenPort: 1, adminPort: 2, upstreamPort: 3, tcpProxyPort: 4, generation: "g1" };
  assert.deepEqual(parse(bootstrapText(options)), bootstrap(options));
  assert.deepEqual(JSON.parse(bootstrapText(options, "envoy.json")), bootstrap(options));
  await using scratch = tempDir();
  writeBootstrap(scratch.at("envoy.yaml"), options);
  assert.deepEqual([...Deno.readDirSync(scratch.path)].map((entry) => entry.name), ["envoy.yaml"]);
});

Deno.test("the /proc helpers report a child's state, arguments, environment and resource use", async () => {
  const child = new Deno.Command("sleep", { args: ["987654"], env: { MARK: "here" } }).spawn();
  // The kernel sets the process name slightly before the arguments, so wait for the arguments.
  await until("sleep is running", () => procfs.argvOf(child.pid)[1] === "987654");
  assert.ok(procfs.childrenOf(Deno.pid).some((facts) => facts.pid === child.pid && facts.name === "sleep"));
  assert.deepEqual(procfs.processesWithArgument(procfs.argvOf(child.pid)[0] ?? "", "987654"), [child.pid]);
  assert.equal(procfs.environmentOf(child.pid).MARK, "here");
  assert.ok(procfs.rssAnonBytes(child.pid) > 0 && procfs.openFileCount(child.pid) >= 3);
  assert.equal(procfs.threadCount(child.pid), 1);
  child.kill("SIGSTOP");
  await until("the child is stopped", () => procfs.readProcessInfo(child.pid)?.state === "T");
  child.kill("SIGKILL");
  await child.status;
  assert.equal(procfs.isAlive(child.pid), false);
  assert.ok(procfs.cpuTimeMs(Deno.pid) > 0);
  assert.equal(procfs.cpuTimeMs(child.pid), 0);
});

Deno.test("the /proc helpers find a zombie and do not count it as alive", async () => {
  // The shell starts a child and then execs a program that never reaps it.
  const parent = new Deno.Command("sh", { args: ["-c", "sh -c 'exit 0' & exec sleep 987653"] }).spawn();
  const zombies = await until("a zombie appears", () => {
    const found = procfs.zombiesOf(parent.pid);
    return found.length > 0 && found;
  });
  assert.equal(procfs.isAlive(zombies[0]?.pid ?? 0), false);
  parent.kill("SIGKILL");
  await parent.status;
});

Deno.test("the log collector separates epochd's events from Envoy's lines however the stream is split", async () => {
  const text = `{"event":"a","n":1}\n[2026][info] envoy text\n{"not":"ours"}\n{"event":"a","n":2}\nhalf {`;
  const pieces = text.match(/[^]{1,7}/g) ?? [];
  const log = new LogLines();
  await log.collect(ReadableStream.from(pieces.map((piece) => new TextEncoder().encode(piece))));
  assert.deepEqual(log.events.map((event) => event.n), [1, 2]);
  assert.deepEqual(log.envoyLines, ["[2026][info] envoy text", `{"not":"ours"}`, "half {"]);
  assert.equal((await log.waitFor("a", { where: (event) => event.n === 2 })).n, 2);
  await assert.rejects(
    log.waitFor("a", { since: log.nextEventIndex(), timeoutMs: 20 }),
    /until epochd logs a[^]*envoy text/,
  );
  log.markProcessExited("epochd exited with 1");
  await assert.rejects(log.waitFor("b"), /epochd did not log b: epochd exited with 1/);
});
