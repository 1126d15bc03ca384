import assert from "node:assert/strict";
import { adminRequest, serverInfo, stats } from "../../support/envoy/admin.ts";
import { domainSockets, freeBaseId, removeSegment, segmentFlags } from "../../support/envoy/base_ids.ts";
import { bootstrapText } from "../../support/envoy/bootstrap.ts";
import { type BareEnvoy, spawnEnvoy } from "../../support/envoy/envoys.ts";
import { type FakeBehaviours, type FakeEnvoy, fakeEnvoy } from "../../support/fake_envoy/fake_envoy.ts";
import { HttpConnection } from "../../support/traffic/http_client.ts";
import { freePort } from "../../support/ports.ts";
import { tempDir } from "../../support/tempdir.ts";
import { until } from "../../support/until.ts";

interface Scene extends AsyncDisposable {
  readonly fake: FakeEnvoy;
  readonly admin: { readonly port: number };
  readonly baseId: number;
  readonly bootstrapPath: string;
  start(epoch: number, parentShutdownTimeS?: number, ...extraArguments: string[]): BareEnvoy;
}

function scene(behaviours: FakeBehaviours = {}, format: "yaml" | "json" = "yaml"): Scene {
  const scratch = tempDir();
  const fake = fakeEnvoy(scratch.path, behaviours);
  const admin = { port: freePort() };
  const baseId = freeBaseId();
  const text = bootstrapText({ listenPort: 1, adminPort: admin.port }, `envoy.${format}`);
  const bootstrapPath = scratch.write(`envoy.${format}`, text);
  const started: BareEnvoy[] = [];
  return {
    fake,
    admin,
    baseId,
    bootstrapPath,
    start(epoch, parentShutdownTimeS = 1, ...extraArguments) {
      const options = { envoyPath: fake.path, bootstrapPath, baseId, epoch, parentShutdownTimeS, extraArguments };
      const envoy = spawnEnvoy(options);
      started.push(envoy);
      return envoy;
    },
    async [Symbol.asyncDispose]() {
      for (const envoy of started) await envoy[Symbol.asyncDispose]();
      removeSegment(baseId);
      await scratch[Symbol.asyncDispose]();
    },
  };
}

async function run(path: string, ...args: string[]): Promise<{ code: number; stdout: string; stderr: string }> {
  const output = await new Deno.Command(path, { args }).output();
  const decoder = new TextDecoder();
  return { code: output.code, stdout: decoder.decode(output.stdout), stderr: decoder.decode(output.stderr) };
}

Deno.test("the fake Envoy prints its versions, validates bootstraps and rejects invalid flags", async () => {
  await using here = scene({ version: "1.39.3", validate: { code: 1, stderr: "no such field: 'foo'" } });
  const { path } = here.fake;
  assert.match((await run(path, "--version")).stdout, /\/1\.39\.3\/Clean\/RELEASE\/BoringSSL/);
  assert.equal((await run(path, "--hot-restart-version")).stdout, "11.104\n");
  const refused = await run(path, "--mode", "validate", "-c", here.bootstrapPath);
  assert.deepEqual([refused.code, refused.stderr], [1, "no such field: 'foo'\n"]);
  here.fake.setBehaviour({});
  const passed = await run(path, "--mode", "validate", "-c", here.bootstrapPath);
  assert.deepEqual([passed.code, passed.stdout], [0, `configuration '${here.bootstrapPath}' OK\n`]);
  assert.equal((await run(path, "--mode", "validate", "-c", "/none")).code, 1);
  for (
    const wrong of [["--base-id=4"], ["--foo"], ["--base-id", "1", "--base-id", "2"], ["-c", "a", "--config-path", "b"]]
  ) {
    const { code, stderr } = await run(path, ...wrong);
    assert.deepEqual([code, stderr.startsWith("PARSE ERROR: Argument:")], [1, true], wrong.join(" "));
  }
  assert.equal(here.fake.recordsOf("validate").length, 2);
});

for (const format of ["yaml", "json"] as const) {
  Deno.test(`the fake Envoy hot restarts with a ${format} bootstrap`, async () => {
    await using here = scene({}, format);
    const parent = here.start(0);
    await parent.untilLive(here.admin);
    assert.equal(segmentFlags(here.baseId), 0n);
    assert.equal(domainSockets(here.baseId).length, 4);
    using old = await HttpConnection.open(here.admin);
    await old.request({ path: "/ready" });

    const child = here.start(1);
    await here.fake.untilRecord("admin_up", 1);
    // Pause the child. It terminates its parent one second after LIVE, which on a busy machine is too soon for these
    // checks.
    child.kill("SIGSTOP");
    assert.equal(JSON.parse((await old.request({ path: "/server_info" })).body).command_line_options.restart_epoch, 0);
    assert.equal(domainSockets(here.baseId).length, 8);
    child.kill("SIGCONT");
    await child.untilLive(here.admin);
    assert.equal((await parent.exit).code, 0);
    assert.equal(domainSockets(here.baseId).length, 4);
    const asked = here.fake.recordsOf("asked_by_child", 0).map((record) => record.what);
    assert.deepEqual(asked, ["shutdown_admin", "drain", "terminate"]);
    assert.deepEqual(here.fake.recordsOf("signal"), []);

    child.kill("SIGHUP");
    await here.fake.untilRecord("signal", 1);
    child.kill("SIGTERM");
    assert.equal((await child.exit).code, 0);
    assert.deepEqual(here.fake.recordsOf("signal", 1).map((record) => record.signal), ["SIGHUP", "SIGTERM"]);
    const [start] = here.fake.recordsOf("start", 1);
    assert.equal(start?.env.RESTART_EPOCH, "1");
    assert.deepEqual(start?.argv.slice(2, 6), ["--base-id", String(here.baseId), "--restart-epoch", "1"]);
  });
}

Deno.test("a fake Envoy child that dies before initialisation leaves INITIALIZING set and its parent running", async () => {
  await using here = scene({ epochs: { 1: { dieAt: { moment: "before_init", code: 1 } } } });
  await here.start(0).untilLive(here.admin);
  assert.equal((await here.start(1).exit).code, 1);
  assert.equal(segmentFlags(here.baseId), 1n);
  here.fake.setBehaviour({});
  const next = here.start(1);
  assert.equal((await next.exit).code, 1);
  await until("the error is logged", () => next.log().includes("previous envoy process is still initializing"));
  assert.equal((await serverInfo(here.admin)).epoch, 0);
  const bytes = Deno.readFileSync(`/dev/shm/envoy_shared_memory_${here.baseId * 10}`);
  bytes[96] = 0;
  Deno.writeFileSync(`/dev/shm/envoy_shared_memory_${here.baseId * 10}`, bytes);
  await here.start(1).untilLive(here.admin);
});

Deno.test("a fake Envoy child that dies after taking over the admin interface leaves its parent without one", async () => {
  await using here = scene({ epochs: { 1: { dieAt: { moment: "after_admin", signal: "SIGKILL" } } } });
  await here.start(0).untilLive(here.admin);
  assert.equal((await here.start(1).exit).signal, "SIGKILL");
  await assert.rejects(serverInfo(here.admin), /refused/);
  assert.equal(here.fake.recordsOf("end", 0).length, 0);
});

Deno.test("a fake Envoy epoch that is killed after LIVE can start again while its parent drains", async () => {
  await using here = scene({ epochs: { 1: { dieAt: { moment: "after_live", afterMs: 20, signal: "SIGKILL" } } } });
  const parent = here.start(0);
  await parent.untilLive(here.admin);
  assert.equal((await here.start(1, 30).exit).signal, "SIGKILL");
  here.fake.setBehaviour({});
  await here.start(1, 1).untilLive(here.admin);
  assert.equal((await parent.exit).code, 0);
});

Deno.test("a third fake Envoy terminates the first, and a child aborts if its parent is terminated", async () => {
  await using here = scene();
  const first = here.start(0);
  await first.untilLive(here.admin);
  const second = here.start(1, 60);
  await second.untilLive(here.admin);
  await here.start(2, 60).untilLive(here.admin);
  assert.equal((await first.exit).code, 0);
  assert.deepEqual(here.fake.recordsOf("signal"), []);
  second.kill("SIGTERM");
  assert.equal((await second.exit).code, 0);
  await until("epoch 2 aborts", () => here.fake.recordsOf("end", 2)[0]?.signal === "SIGABRT");
});

Deno.test("the fake Envoy fails without a parent or segment, or if its socket name is in use", async () => {
  await using here = scene();
  assert.equal((await here.start(1).exit).signal, "SIGABRT");
  const zero = here.start(0);
  await zero.untilLive(here.admin);
  assert.equal((await here.start(0).exit).code, 1);
  zero.kill("SIGKILL");
  await zero.exit;
  assert.equal((await here.start(1).exit).signal, "SIGABRT");
  assert.equal(segmentFlags(here.baseId), 1n);
  await here.start(0).untilLive(here.admin);
});

Deno.test("the fake Envoy starts without a parent if given --skip-hot-restart-on-no-parent", async () => {
  await using here = scene();
  const zero = here.start(0);
  await zero.untilLive(here.admin);
  zero.kill("SIGTERM");
  await zero.exit;
  await here.start(1, 1, "--skip-hot-restart-on-no-parent").untilLive(here.admin);
});

Deno.test("the fake Envoy can stay in INITIALIZING, hang its admin interface and ignore SIGTERM", async () => {
  await using here = scene({ liveAfterMs: "never", stats: { "control_plane.connected_state": 0 } });
  const envoy = here.start(0);
  await here.fake.untilRecord("admin_up");
  assert.equal((await serverInfo(here.admin)).state, "INITIALIZING");
  assert.equal((await adminRequest(here.admin, "/ready")).status, 503);
  assert.equal((await stats(here.admin, "connected_state")).get("control_plane.connected_state"), 0);
  here.fake.setBehaviour({ admin: "hang" });
  await assert.rejects(adminRequest(here.admin, "/ready", "GET", 100), /timeout/);
  here.fake.setBehaviour({ ignoreTerm: true });
  envoy.kill("SIGTERM");
  await here.fake.untilRecord("signal");
  assert.equal((await adminRequest(here.admin, "/drain_listeners?graceful")).status, 405);
  assert.equal((await adminRequest(here.admin, "/drain_listeners?graceful", "POST")).status, 200);
  assert.deepEqual(here.fake.recordsOf("admin").at(-1)?.path, "/drain_listeners?graceful");
  await adminRequest(here.admin, "/quitquitquit", "POST").catch(() => {});
  assert.equal((await envoy.exit).code, 0);
});

Deno.test("the fake Envoy exits when the process that started it dies", async () => {
  await using here = scene();
  const script = `${here.fake.path} -c ${here.bootstrapPath} --base-id ${here.baseId} --restart-epoch 0 & wait`;
  const shell = new Deno.Command("sh", { args: ["-c", script], stderr: "null" }).spawn();
  await here.fake.untilRecord("live");
  shell.kill("SIGKILL");
  await shell.status;
  const [end] = await here.fake.untilRecord("end");
  assert.equal(end?.why, "caught SIGTERM");
});
