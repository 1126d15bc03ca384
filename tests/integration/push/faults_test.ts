/**
 * Tests failed pushes of an Envoy binary. None may affect the serving epoch or leave files behind.
 *
 * @module
 */
import assert from "node:assert/strict";
import { createHash } from "node:crypto";
import { serverInfo } from "../../support/envoy/admin.ts";
import { envoyPath } from "../../support/envoy/envoys.ts";
import { type Epochd, epochdCommand, runEpochd } from "../../support/epochd.ts";
import { createSigner } from "../../support/minisign.ts";
import { until } from "../../support/until.ts";
import { stopEpochd, waitForSync } from "../desired/helpers.ts";
import { mountSmallFileSystem } from "../faults/support/small_file_system.ts";
import {
  listStoredBinaries,
  listStoreEntries,
  readBinaryOverride,
  readDesiredVersion,
  startWithBinaryStore,
  waitForInstalledCopy,
  writeEnvoyWrapper,
} from "./helpers.ts";
import { assertNoFailures, assertStreamCompletes, createFixture, findEvents, waitForHandoff } from "../fixture.ts";

const SHORT_DRAIN = { drainTimeMs: 1_000, parentShutdownTimeMs: 300_000 };

async function assertPushRefused(epochd: Epochd, args: readonly string[], stderrPattern: RegExp): Promise<void> {
  const { code, stdout, stderr } = await epochd.command("push", ...args);
  assert.equal(code, 1, `${stdout}${stderr}`);
  assert.match(stderr, stderrPattern);
}

/** Pipes the first `bytes` bytes of a file into `epochd push -`, as with `kubectl exec -i`. */
async function pushFilePrefixViaStdin(epochd: Epochd, file: string, bytes: number, ...args: string[]) {
  const [path, ...first] = epochdCommand();
  const line = `head -c ${bytes} '${file}' | "$@"`;
  const { code, stdout, stderr } = await new Deno.Command("sh", {
    args: ["-c", line, "sh", path, ...first, "push", "-", "--api-socket", epochd.apiSocket, ...args],
    stdin: "null",
  }).output();
  const decoder = new TextDecoder();
  return { code, stdout: decoder.decode(stdout), stderr: decoder.decode(stderr) };
}

const sha256 = (path: string) => createHash("sha256").update(Deno.readFileSync(path)).digest("hex");

Deno.test("push refuses each kind of invalid binary with its reason and leaves no files behind", async () => {
  await using fixture = createFixture();
  const epochd = await startWithBinaryStore(fixture, { ...SHORT_DRAIN, envoyPath: envoyPath("1.39.3") });
  const stored = await waitForInstalledCopy(fixture);
  const traffic = fixture.startTraffic({ requestsPerSecond: 200 });
  const real = Deno.readFileSync(envoyPath("1.40.2"));
  const write = (name: string, bytes: Uint8Array) => {
    Deno.writeFileSync(fixture.directory.at(name), bytes);
    return fixture.directory.at(name);
  };
  const otherArchitecture = real.slice();
  // e_machine 183: aarch64.
  otherArchitecture.set([183, 0], 18);
  const other = 'case "$*" in *--hot-restart-version*) echo 99.1; exit 0;; esac';
  const invalid = 'case "$*" in *--mode*validate*) echo "error: no" >&2; exit 1;; esac';
  const hangs = 'case "$*" in *--version*) sleep 60;; esac';
  const cases: readonly (readonly [readonly string[], RegExp])[] = [
    [[envoyPath("1.40.2"), "--sha256", "0".repeat(64)], /digest.differs.*expected 0000/],
    [[write("foreign", otherArchitecture)], /binary.wrong.architecture.*aarch64/],
    [[write("short", real.subarray(0, 50_000_000))], /binary.not.executable.*truncated/],
    [
      [fixture.directory.write("text", "hello, I am no executable at all")],
      /^error: push .*\/text: refused \(binary.not.elf\): cannot run the pushed executable: not an ELF executable\n$/,
    ],
    [[writeEnvoyWrapper(fixture, "other", other)], /hot.restart.version.differs.*99\.1/],
    [[writeEnvoyWrapper(fixture, "invalid", invalid)], /bootstrap.invalid.*no/],
    [[writeEnvoyWrapper(fixture, "hangs", hangs)], /binary.hangs/],
    [["/bin/true"], /spawn.failed.*printed no version/],
  ];
  for (const [args, stderrPattern] of cases) await assertPushRefused(epochd, args, stderrPattern);
  assert.deepEqual(listStoreEntries(fixture), stored);
  assert.deepEqual(findEvents(epochd, "handoff_began", "binary_pushed"), []);
  const { code, stderr } = await epochd.command("push", envoyPath("1.40.2"), "--wait=drained");
  assert.equal(code, 0, stderr);
  assertNoFailures(await traffic.stop());
});

Deno.test("push and rollback exit with 2 on invalid arguments without contacting the supervisor", async () => {
  await using fixture = createFixture();
  fixture.directory.write("empty", "");
  fixture.directory.write("big.minisig", "x".repeat(5_000));
  const cases: readonly (readonly [readonly string[], RegExp])[] = [
    [["push"], /missing required argument/],
    [["push", fixture.directory.at("nowhere")], /nowhere: no such file or directory\n$/],
    [["push", fixture.directory.path], /not a regular file/],
    [["push", fixture.directory.at("empty")], /is empty/],
    [["push", "/bin/true", "--sha256", "abc"], /--sha256 abc: expected 64/],
    [["push", "/bin/true", "--signature", fixture.directory.at("nowhere")], /read the signature/],
    [["push", fixture.directory.at("big")], /expected a minisign signature file/],
    [["rollback", "--to", "../etc"], /Expected an ID from/],
    [["rollback", "12"], /too many arguments/],
  ];
  for (const [args, stderrPattern] of cases) {
    const { code, stderr } = await runEpochd([...args, "--api-socket", fixture.directory.at("no.sock")]);
    assert.deepEqual([code, stderrPattern.test(stderr)], [2, true], `${args.join(" ")}: ${stderr}`);
  }
});

Deno.test("an insecure --binary-dir or an invalid binary setting exits with 2", async () => {
  await using fixture = createFixture();
  Deno.mkdirSync(fixture.directory.at("open"));
  Deno.chmodSync(fixture.directory.at("open"), 0o777);
  Deno.symlinkSync(fixture.directory.at("open"), fixture.directory.at("link"));
  fixture.directory.write("file", "");
  fixture.directory.write("key", "hello");
  const cases: readonly (readonly [readonly string[], RegExp])[] = [
    [["--binary-dir", fixture.directory.at("open")], /open has mode 0777, others may write to it/],
    [["--binary-dir", fixture.directory.at("link")], /open has mode 0777/],
    [["--binary-dir", fixture.directory.at("file")], /file/],
    [["--binary-dir", ""], /binary-dir.*expected a path/],
    [["--binary-public-key", "RWnonsense"], /binary-public-key.*expected a minisign public key/],
    [["--binary-public-key", fixture.directory.at("key")], /contains no minisign public key/],
    [["--probation", "soon"], /probation.*expected a duration/],
  ];
  for (const [args, stderrPattern] of cases) {
    const { code, stderr } = await runEpochd([
      "run",
      "--envoy-path",
      envoyPath(),
      "--envoy-config",
      fixture.bootstrapPath,
      "--state-dir",
      fixture.directory.at("state"),
      "--api-socket",
      fixture.directory.at("api.sock"),
      ...args,
    ]);
    assert.deepEqual([code, stderrPattern.test(stderr)], [2, true], `${args.join(" ")}: ${stderr}`);
  }
});

Deno.test("push from stdin detects a truncated upload by its digest or by the ELF length", async () => {
  await using fixture = createFixture();
  const epochd = await startWithBinaryStore(fixture, { ...SHORT_DRAIN, envoyPath: envoyPath("1.39.3") });
  const stored = await waitForInstalledCopy(fixture);
  const file = envoyPath("1.40.2");
  const digest = sha256(file);
  const cut = await pushFilePrefixViaStdin(epochd, file, 90_000_000, "--sha256", digest);
  assert.deepEqual([cut.code, /digest.differs/.test(cut.stderr)], [1, true], cut.stderr);
  const blind = await pushFilePrefixViaStdin(epochd, file, 90_000_000);
  assert.deepEqual([blind.code, /truncated/.test(blind.stderr)], [1, true], blind.stderr);
  assert.deepEqual(listStoreEntries(fixture), stored);
  const whole = await pushFilePrefixViaStdin(
    epochd,
    file,
    1_000_000_000,
    "--sha256",
    digest.toUpperCase(),
    "--wait=live",
    "--json",
  );
  assert.equal(whole.code, 0, whole.stderr);
  assert.equal(JSON.parse(whole.stdout).digest, digest);
  assert.equal((await serverInfo(fixture.admin)).version, "1.40.2");
});

Deno.test("an aborted upload leaves no files behind, and the next push succeeds", async () => {
  await using fixture = createFixture();
  const epochd = await startWithBinaryStore(fixture, { ...SHORT_DRAIN, envoyPath: envoyPath("1.39.3") });
  await waitForInstalledCopy(fixture);
  const bytes = Deno.readFileSync(envoyPath("1.40.2"));
  for (const framing of [`content-length: ${bytes.length}`, "transfer-encoding: chunked"]) {
    const connection = await Deno.connect({ transport: "unix", path: epochd.apiSocket });
    const head = `PUT /v1/services/envoy/binary HTTP/1.1\r\nhost: localhost\r\n${framing}\r\n\r\n`;
    const size = framing.startsWith("transfer") ? `${bytes.length.toString(16)}\r\n` : "";
    await connection.write(new TextEncoder().encode(head + size));
    for (let sent = 0; sent < 20_000_000;) sent += await connection.write(bytes.subarray(sent, sent + 1_000_000));
    await until(
      "the upload is being written",
      () => listStoreEntries(fixture).some((name) => name.startsWith(".incoming-")),
    );
    connection.close();
    await until("the partial upload is deleted", () => listStoreEntries(fixture).length === 1);
  }
  const { code, stderr } = await epochd.command("push", envoyPath("1.40.2"), "--wait=live");
  assert.equal(code, 0, stderr);
});

Deno.test("of two concurrent pushes, one succeeds and the other is refused as busy", async () => {
  await using fixture = createFixture();
  const epochd = await startWithBinaryStore(fixture, { ...SHORT_DRAIN, envoyPath: envoyPath("1.38.3") });
  const both = await Promise.all(["1.39.3", "1.40.2"].map((version) => {
    return epochd.command("push", envoyPath(version as "1.40.2"), "--no-wait");
  }));
  assert.deepEqual(both.map(({ code }) => code).sort(), [0, 1]);
  assert.match(both.find(({ code }) => code === 1)!.stderr, /push.busy/);
  await waitForHandoff(epochd, 1);
  assert.equal(findEvents(epochd, "binary_pushed").length, 1);
});

Deno.test("push reports a full disk and leaves no partial upload", async () => {
  await using fixture = createFixture();
  await using stack = new AsyncDisposableStack();
  const disk = mountSmallFileSystem(stack, "150m");
  if (disk === undefined) return;
  const directory = `${disk.path}/slots`;
  // This disk is too small for a copy of the installed binary.
  const epochd = await fixture.start({
    ...SHORT_DRAIN,
    envoyPath: envoyPath("1.39.3"),
    extraArguments: ["--binary-dir", directory],
  });
  const traffic = fixture.startTraffic({ requestsPerSecond: 100 });
  const left = () => [...Deno.readDirSync(`${directory}/envoy`)].map(({ name }) => name).filter((n) => n !== ".lock");
  assert.equal((await epochd.command("push", envoyPath("1.40.2"), "--wait=drained")).code, 0);
  await assertPushRefused(epochd, [envoyPath("1.38.3")], /disk.full.*free/);
  const streamed = await pushFilePrefixViaStdin(epochd, envoyPath("1.38.3"), 1_000_000_000);
  assert.deepEqual([streamed.code, /disk.full/.test(streamed.stderr)], [1, true], streamed.stderr);
  assert.deepEqual(left().filter((name) => name.startsWith(".")), []);
  assert.equal((await listStoredBinaries(epochd)).length, 1);
  // Also try a rollback when there is no space in the store.
  disk.fill();
  const back = await epochd.command("rollback", "--to", "installed");
  disk.empty();
  assert.equal(back.code, 0, back.stderr);
  assert.equal((await serverInfo(fixture.admin)).version, "1.39.3");
  assertNoFailures(await traffic.stop());
  await epochd[Symbol.asyncDispose]();
});

Deno.test("a push refused in preflight frees its disk space for the next one", async () => {
  await using fixture = createFixture();
  await using stack = new AsyncDisposableStack();
  const disk = mountSmallFileSystem(stack, "150m");
  if (disk === undefined) return;
  const epochd = await fixture.start({
    ...SHORT_DRAIN,
    envoyPath: envoyPath("1.39.3"),
    extraArguments: ["--binary-dir", `${disk.path}/slots`],
  });
  const good = Deno.readTextFileSync(fixture.bootstrapPath);
  Deno.writeTextFileSync(fixture.bootstrapPath, "admin: 5\n");
  for (const _ of [1, 2]) await assertPushRefused(epochd, [envoyPath("1.40.2")], /bootstrap.invalid/);
  Deno.writeTextFileSync(fixture.bootstrapPath, good);
  const { code, stderr } = await epochd.command("push", envoyPath("1.40.2"), "--wait=live");
  assert.equal(code, 0, stderr);
  await epochd[Symbol.asyncDispose]();
});

Deno.test("with --binary-public-key, only signed binaries can be pushed, rolled back to or started", async () => {
  await using fixture = createFixture();
  const [mine, other] = [createSigner(), createSigner()];
  const copy = fixture.directory.at("envoy-1.40.2");
  Deno.copyFileSync(envoyPath("1.40.2"), copy);
  const bytes = Deno.readFileSync(copy);
  const key = ["--binary-public-key", mine.publicKey];
  const unsigned = await startWithBinaryStore(fixture, { ...SHORT_DRAIN, envoyPath: envoyPath("1.38.3") });
  assert.equal((await unsigned.command("push", envoyPath("1.39.3"), "--wait=drained")).code, 0);
  unsigned.signal("SIGTERM");
  await unsigned.exit;
  // The pushed binary is unsigned, so epochd falls back to the installed one and logs why.
  const options = { ...SHORT_DRAIN, envoyPath: envoyPath("1.38.3"), baseId: unsigned.baseId, extraArguments: key };
  const epochd = await startWithBinaryStore(fixture, options);
  assert.equal((await serverInfo(fixture.admin)).version, "1.38.3");
  assert.match(String(findEvents(epochd, "content_unavailable")[0]?.problem), /has no signature/);
  const digest = sha256(envoyPath("1.39.3"));
  const back = await epochd.command("rollback", "--to", digest.slice(0, 8));
  assert.deepEqual([back.code, /signature.missing/.test(back.stderr)], [1, true], back.stderr);
  await assertPushRefused(epochd, [copy], /signature.missing/);
  Deno.writeTextFileSync(`${copy}.minisig`, other.sign(bytes));
  await assertPushRefused(epochd, [copy], /signature.invalid.*was made with key/);
  Deno.writeTextFileSync(`${copy}.minisig`, mine.sign(bytes.subarray(1)));
  await assertPushRefused(epochd, [copy], /signature.invalid.*does not match/);
  Deno.writeTextFileSync(fixture.directory.at("legacy.minisig"), mine.sign(bytes, { legacy: true }));
  const good = await epochd.command("push", copy, "--signature", fixture.directory.at("legacy.minisig"), "--wait=live");
  assert.equal(good.code, 0, good.stderr);
  assert.equal((await serverInfo(fixture.admin)).version, "1.40.2");
  assert.deepEqual((await listStoredBinaries(epochd)).find(({ running }) => running)?.signed, true);
});

Deno.test("a pushed binary that exits before LIVE is rolled back and not retried", async () => {
  await using fixture = createFixture();
  const epochd = await startWithBinaryStore(fixture, { ...SHORT_DRAIN, envoyPath: envoyPath("1.39.3") });
  const traffic = fixture.startTraffic({ requestsPerSecond: 200 });
  const dies = writeEnvoyWrapper(fixture, "dies", 'case "$*" in *--restart-epoch*) exit 3;; esac');
  await assertPushRefused(epochd, [dies, "--wait"], /refused.*child_died.*exit code 3/s);
  assert.equal(await readDesiredVersion(epochd), "1.39.3");
  await waitForSync(epochd, "synced");
  assert.deepEqual(findEvents(epochd, "retry_planned"), []);
  const { code, stderr } = await epochd.command("push", envoyPath("1.40.2"), "--wait=live");
  assert.equal(code, 0, stderr);
  assertNoFailures(await traffic.stop());
});

Deno.test("a pushed binary that crashes on probation is rolled back, during and after the drain", async () => {
  await using fixture = createFixture();
  const crash = fixture.directory.at("crash");
  const body = `case "$*" in *--restart-epoch*) pid=$$; ` +
    `(while ! [ -e ${crash} ]; do kill -0 $pid || exit; sleep 0.05; done; kill -SEGV $pid) >/dev/null 2>&1 & ;; esac`;
  const options = { ...SHORT_DRAIN, envoyPath: envoyPath("1.38.3") };
  const first = await startWithBinaryStore(fixture, { ...options, extraArguments: ["--probation", "1s"] });
  assert.equal((await first.command("push", envoyPath("1.39.3"), "--wait=probation")).code, 0);
  await stopEpochd(first);
  const epochd = await startWithBinaryStore(fixture, { ...options, baseId: first.baseId });
  const streams = fixture.startTraffic({ newConnectionClients: 0, keepAliveClients: 0 });
  const good = sha256(envoyPath("1.39.3"));
  for (const moment of ["live", "drained"] as const) {
    const crashes = writeEnvoyWrapper(fixture, `crashes-${moment}`, `# ${moment}\n${body}`);
    const held = moment === "live" ? streams.hold() : undefined;
    await held?.opened;
    const { code, stderr } = await epochd.command("push", crashes, `--wait=${moment}`);
    assert.equal(code, 0, stderr);
    assert.equal((await serverInfo(fixture.admin)).version, "1.40.2");
    await until("the push is saved", () => readBinaryOverride(epochd)?.use === sha256(crashes));
    const liveCount = findEvents(epochd, "epoch_live").length;
    Deno.writeTextFileSync(crash, "");
    await until("the push is rolled back", () => readBinaryOverride(epochd)?.use === good);
    await until("the previous binary is LIVE again", () => findEvents(epochd, "epoch_live").length > liveCount);
    assert.equal((await serverInfo(fixture.admin)).version, "1.39.3", moment);
    Deno.removeSync(crash);
    if (held !== undefined) await assertStreamCompletes(held);
    await until("only one Envoy is running", () => epochd.envoyPids().length === 1);
  }
  assert.deepEqual(findEvents(epochd, "serving_epoch_died").map(({ answer }) => answer), ["rollback", "rollback"]);
});

Deno.test("push --cold installs an incompatible Envoy and rolls it back if it crashes on probation", async () => {
  await using fixture = createFixture();
  const crash = fixture.directory.at("crash");
  const incompatible = writeEnvoyWrapper(
    fixture,
    "incompatible",
    `case "$*" in *--hot-restart-version*) echo 99.104; exit 0;; *--restart-epoch*) pid=$$; ` +
      `(while ! [ -e ${crash} ]; do kill -0 $pid || exit; sleep 0.05; done; kill -SEGV $pid) >/dev/null 2>&1 & ;; esac`,
  );
  const epochd = await startWithBinaryStore(fixture, { ...SHORT_DRAIN, envoyPath: envoyPath("1.39.3") });
  await assertPushRefused(epochd, [incompatible], /hot.restart.version.differs/);
  const { code, stdout, stderr } = await epochd.command("push", incompatible, "--cold", "--wait");
  assert.equal(code, 0, stderr);
  assert.match(stdout, /^a cold restart of envoy closes \d+ connections?/);
  const info = await serverInfo(fixture.admin);
  assert.deepEqual([info.epoch, info.version], [0, "1.40.2"]);
  assert.equal(await readDesiredVersion(epochd), "1.40.2");
  Deno.writeTextFileSync(crash, "");
  await epochd.waitForEvent("serving_epoch_died", ({ answer }) => answer === "rollback");
  await until("the previous binary is serving", async () => (await serverInfo(fixture.admin)).version === "1.39.3");
  assert.equal(await readDesiredVersion(epochd), "1.39.3");
});
