/**
 * Tests deploy/systemd under a real systemd in its own namespaces, with a real Envoy under traffic.
 *
 * @module
 */
import assert from "node:assert/strict";
import { copyEpochdWithPatchedVersion } from "../compiled/upgrade_fixture.ts";
import { assertNoFailures, assertStreamCompletes, makeAccessLogBootstrapEdit } from "../integration/fixture.ts";
import { type BootstrapOptions, bootstrapText } from "../support/envoy/bootstrap.ts";
import { freePort, freePorts } from "../support/ports.ts";
import { holdStream } from "../support/traffic/held_stream.ts";
import { fetchOnce } from "../support/traffic/http_client.ts";
import { startTraffic } from "../support/traffic/traffic.ts";
import { startUpstream } from "../support/traffic/upstream.ts";
import { until } from "../support/until.ts";
import { startBlackHole } from "../support/xds/xds.ts";
import { type Host, startSystemdHost, systemdSkipReason, unitDir } from "./host.ts";

const skipReason = systemdSkipReason();
const suffix = skipReason === undefined ? "" : ` (skipped: ${skipReason})`;
const test = (name: string, fn: () => Promise<void>) =>
  Deno.test({ name: `${name}${suffix}`, ignore: skipReason !== undefined, fn });

async function startHostWithUpstream(): Promise<{ here: Host; port: number; ports: BootstrapOptions }> {
  const [listenPort, adminPort, upstreamPort] = freePorts(3) as [number, number, number];
  const upstream = startUpstream(upstreamPort);
  const ports = { listenPort, adminPort, upstreamPort };
  const here = await startSystemdHost({ bootstrap: ports });
  return {
    ports,
    here: {
      ...here,
      async [Symbol.asyncDispose]() {
        await here[Symbol.asyncDispose]();
        await upstream[Symbol.asyncDispose]();
      },
    },
    port: listenPort,
  };
}

const EPOCHD = "/usr/local/bin/epochd";

const listUnitPids = (host: Host) => ["epochd", "envoy", "epochd-relay"].flatMap(host.pids);

/**
 * Freezes epochd with SIGSTOP and only then shortens the watchdog to 1 s, which a healthy epochd could miss on a busy
 * machine.
 */
async function freezeEpochdAndShortenWatchdog(host: Host, pid: number): Promise<void> {
  Deno.kill(pid, "SIGSTOP");
  const asMain = ["systemd-notify", `--pid=${await host.show("MainPID")}`, "WATCHDOG_USEC=1000000"];
  const { code, stderr } = await host.run("env", "NOTIFY_SOCKET=/run/systemd/notify", ...asMain);
  assert.equal(code, 0, stderr);
}

test("the unit starts, reloads, upgrades, rolls back and stops without a failed request or a restart", async () => {
  const { here, port } = await startHostWithUpstream();
  await using _ = here;
  const started = await here.run("systemctl", "start", "epochd");
  assert.equal(started.code, 0, started.stderr);
  // Poll, because an epochd that is starved of CPU briefly reports "not ready".
  await until(
    "the unit's status shows epoch 0 serving",
    async () => await here.show("StatusText") === "epoch 0 (Envoy 1.40.2) serving",
  );
  const traffic = startTraffic({ port });

  const reloaded = await here.run("systemctl", "reload", "epochd");
  assert.equal(reloaded.code, 0, reloaded.stderr);
  await until(
    "epoch 1 is the only running epoch",
    async () => await here.show("StatusText") === "epoch 1 (Envoy 1.40.2) serving",
  );

  // A refused bootstrap must fail `systemctl reload` and leave the unit active.
  const good = Deno.readTextFileSync(here.bootstrapPath);
  Deno.writeTextFileSync(here.bootstrapPath, "nonsense: [");
  assert.equal((await here.run("systemctl", "reload", "epochd")).code, 1);
  const refused = /^epoch 1 \(Envoy 1\.40\.2\) serving; last refused: bootstrap_invalid: /;
  await until("the unit's status shows the refusal", async () => refused.test(await here.show("StatusText")));
  assert.equal(await here.show("ActiveState"), "active");
  Deno.writeTextFileSync(here.bootstrapPath, good);

  // This stream keeps the first epochd draining until the unit is stopped.
  await using held = startTraffic({ port, newConnectionClients: 0, keepAliveClients: 0 });
  const oldest = held.hold({ chunks: Infinity });
  let isOldestOpen = true;
  void oldest.outcome.then(() => isOldestOpen = false);
  await oldest.opened;
  const other = await copyEpochdWithPatchedVersion(here.directory.at("new/epochd"));
  for (const [to, epoch] of [[other, 2], [`${EPOCHD}.previous`, 3], [`${EPOCHD}.previous`, 4]] as const) {
    const before = await here.show("MainPID");
    const { code, stdout, stderr } = await here.run(EPOCHD, "upgrade", "--to", to, "--json");
    assert.equal(code, 0, stderr);
    const { from, to: { pid } } = JSON.parse(stdout);
    assert.equal(String(from.pid), before);
    assert.equal(await here.show("MainPID"), String(pid));
    await until(
      "the new epochd reports its status",
      async () => (await here.show("StatusText")).startsWith(`epoch ${epoch} (Envoy 1.40.2) serving`),
    );
  }
  await until("only the first and the last epochd are left", () => here.pids("epochd").length === 2);
  assert.ok(isOldestOpen);
  assert.equal(await here.show("NRestarts"), "0");
  assertNoFailures(await traffic.stop());

  // If systemd did not treat the upgraded epochd as its child, it would kill it during the drain and break this stream.
  const stream = held.hold({ chunks: 10, everyMs: 50 });
  await stream.opened;
  const stopped = await here.run("systemctl", "stop", "epochd");
  assert.equal(stopped.code, 0, stopped.stderr);
  assert.deepEqual([await here.show("ActiveState"), await here.show("Result")], ["inactive", "success"]);
  assert.deepEqual(listUnitPids(here), []);
  assert.deepEqual(await stream.outcome, { kind: "complete", chunks: 10 });
  // The first epochd ended its drain itself, before systemd would have killed it.
  assert.match(here.log(), /"drain_cut".*"why":"stop"/);
});

test("systemd keeps retrying a failed start until it succeeds", async () => {
  const { here } = await startHostWithUpstream();
  await using _ = here;
  const good = Deno.readTextFileSync(here.bootstrapPath);
  // An invalid bootstrap makes epochd exit with code 3 within milliseconds, as a missing certificate would.
  Deno.writeTextFileSync(here.bootstrapPath, "nonsense: [");
  assert.notEqual((await here.run("systemctl", "start", "epochd")).code, 0);
  // Wait for more restarts than systemd's default limit of five starts in ten seconds.
  await until("systemd has restarted the unit six times", async () => Number(await here.show("NRestarts")) >= 6);
  await until("the unit is activating", async () => await here.show("ActiveState") === "activating");
  Deno.writeTextFileSync(here.bootstrapPath, good);
  await until("epoch 0 serves", async () => await here.show("StatusText") === "epoch 0 (Envoy 1.40.2) serving");
});

test("systemd restarts an epochd that hangs or is killed", async () => {
  const { here } = await startHostWithUpstream();
  await using _ = here;
  assert.equal((await here.run("systemctl", "start", "epochd")).code, 0);
  for (const [signal, restarts] of [["SIGSTOP", "1"], ["SIGKILL", "2"]] as const) {
    const [pid] = here.pids("epochd") as [number];
    if (signal === "SIGSTOP") await freezeEpochdAndShortenWatchdog(here, pid);
    else Deno.kill(pid, signal);
    await until(`restarted after ${signal}`, async () => await here.show("NRestarts") === restarts, {
      timeoutMs: 60_000,
    });
    await until("epoch 0 serves again", async () => await here.show("StatusText") === "epoch 0 (Envoy 1.40.2) serving");
    assert.equal(await here.show("ActiveState"), "active");
  }
});

test("killing the new epochd before it takes over leaves the unit unchanged and drops no request", async () => {
  const { here, port, ports } = await startHostWithUpstream();
  await using _ = here;
  assert.equal((await here.run("systemctl", "start", "epochd")).code, 0);
  const main = await here.show("MainPID");
  const traffic = startTraffic({ port });
  const other = await copyEpochdWithPatchedVersion(here.directory.at("new/epochd"));
  // The new Envoy waits for this control plane, so the kill comes before LIVE however busy the machine is.
  await using controlPlane = startBlackHole(freePort());
  const xds = { kind: "ads", port: controlPlane.port, initialFetchTimeoutMs: 55_000 } as const;
  Deno.writeTextFileSync(here.bootstrapPath, bootstrapText({ ...ports, xds }));
  const command = here.run(EPOCHD, "upgrade", "--to", other);
  const next = await until(
    "the new epochd process has started",
    () => here.pids("epochd").find((pid) => isUpgradedEpochd(pid)),
    {
      everyMs: 1,
    },
  );
  Deno.kill(next, "SIGKILL");
  const { code, stderr } = await command;
  assert.equal(code, 1);
  assert.match(stderr, /refused \(upgrade_failed\): the new supervisor exited on SIGKILL/);
  await until(
    "the old epochd reports the failed upgrade",
    async () => /upgrade failed: the new supervisor exited on SIGKILL/.test(await here.show("StatusText")),
  );
  assert.deepEqual([await here.show("MainPID"), await here.show("NRestarts")], [main, "0"]);
  assertNoFailures(await traffic.stop());
});

function isUpgradedEpochd(pid: number): boolean {
  try {
    const args = Deno.readTextFileSync(`/proc/${pid}/cmdline`).split("\0");
    return /\.next-\d+\/epochd$/.test(args[0]!) && args[1] === "run";
  } catch {
    return false;
  }
}

const hasSystemdAnalyze = (() => {
  try {
    const { success } = new Deno.Command("systemd-analyze", { args: ["--version"], stdout: "null" }).outputSync();
    return success;
  } catch {
    return false;
  }
})();

Deno.test({
  name: `the unit's exposure score in systemd-analyze security is below 4${
    hasSystemdAnalyze ? "" : " (skipped: no systemd-analyze)"
  }`,
  ignore: !hasSystemdAnalyze,
  async fn(context) {
    const { stdout } = await new Deno.Command("systemd-analyze", {
      args: ["security", "--offline=true", "--no-pager", `${unitDir}/epochd.service`],
    }).output();
    const figure = Number(
      /Overall exposure level for epochd\.service: ([\d.]+)/.exec(new TextDecoder().decode(stdout))?.[1],
    );
    await context.step(`the score is ${figure}`, () => assert.ok(figure < 4));
  },
});

test("the logrotate example makes every epoch reopen its log, also one that the previous epochd drains", async () => {
  const { here, port, ports } = await startHostWithUpstream();
  await using _ = here;
  const run = async (script: string) => {
    const { code, stdout, stderr } = await here.run("sh", "-ec", script);
    assert.equal(code, 0, `${script}: ${stdout}${stderr}`);
    return stdout;
  };
  const path = "/var/log/envoy/access.log";
  const rotate = () => run("logrotate --force --state /run/logrotate.state /etc/logrotate.d/envoy");
  Deno.writeTextFileSync(here.bootstrapPath, bootstrapText({ ...ports, change: makeAccessLogBootstrapEdit({ path }) }));
  await run(`mount -t tmpfs -o mode=755 tmpfs /var/log
    install -m 644 ${unitDir}/../logrotate/envoy /etc/logrotate.d/
    printf '[Service]\\nLogsDirectory=envoy\\n' > /etc/systemd/system/epochd.service.d/logs.conf
    sed -i 's/^    cross_pod: true/&\\n    envoy_args: [-l, info]/' /etc/epochd/epochd.yaml
    systemctl daemon-reload
    systemctl start epochd`);
  const streams = [];
  for (const command of [`${EPOCHD} upgrade --to ${EPOCHD}`, "systemctl reload epochd"]) {
    streams.push(holdStream({ target: { port } }));
    await streams.at(-1)!.opened;
    await run(command);
  }
  await fetchOnce({ port }, { path: "/before" });
  await until("the log is not empty", () => run(`grep before ${path}`), { everyMs: 200 });
  await rotate();
  const listSignalledPids = () => new Set(here.log().match(/\d+(?=\]\[info\].*caught SIGUSR1)/g));
  await until("each Envoy has received the signal", () => listSignalledPids().size === 3);
  await fetchOnce({ port }, { path: "/after" });
  for (const stream of streams) await assertStreamCompletes(stream);
  await run("systemctl stop epochd");
  const listRequests = async (file: string) => (await run(`cat ${file}`)).match(/(?<=^request \/)\w+/gm)?.sort();
  assert.deepEqual([await listRequests(`${path}.1`), await listRequests(path)], [["before"], [
    "after",
    "stream",
    "stream",
  ]]);
  // A stopped unit is no error.
  await rotate();
});
