import { deepStrictEqual, ok, strictEqual } from "node:assert/strict";
import { FileBinaryStore } from "../../../lib/adapters/binary_store/binary_store.ts";
import type { Plan } from "../../../lib/core/model/epoch.ts";
import { type Refusal, refusal } from "../../../lib/core/model/refusal.ts";
import type { SupervisorFact } from "../../../lib/observe/log/supervisor_fact.ts";
import { EnvoyBinarySwitcher } from "../../../lib/runtime/binaries/binary_switch.ts";
import { BinarySymlinkManager } from "../../../lib/runtime/binaries/switched_links.ts";
import type { SwitchResult, Upload } from "../../../lib/runtime/binaries/binaries.ts";
import { tempDir } from "../../support/tempdir.ts";
import { until } from "../../support/until.ts";

const options = { force: false, cold: false, clientDisconnected: new AbortController().signal };

function makeUpload(text: string): Upload {
  return {
    chunks: (async function* () {
      yield await Promise.resolve(new TextEncoder().encode(text));
    })(),
  };
}

type CheckResult = { readonly version: string } | Refusal;

async function createBinarySwitchFixture() {
  const directory = tempDir();
  const store = new FileBinaryStore(
    directory.at("slots"),
    () => ({ publicKeys: [], maxBytes: 100, installed: "/envoy" }),
  );
  await store.createAndRepairDirectory();
  const logged: SupervisorFact[] = [];
  const links = new BinarySymlinkManager("envoy", store, (fact) => void logged.push(fact));
  const world = {
    binaryPath: "/envoy" as string | undefined,
    /** The progress of the switch to a pushed binary, as the fake state machine reports it. */
    switched: undefined as "requested" | "on_probation" | "settling" | undefined,
    notNow: undefined as string | undefined,
    checkResult: { version: "1.40.0" } as CheckResult | ((path: string) => CheckResult),
    checks: 0,
    checking: Promise.resolve(),
    /** Runs synchronously when a hot restart is triggered, to simulate an immediate reaction of the core. */
    onTrigger: () => {},
  };
  let requests = 0;
  const change: EnvoyBinarySwitcher = new EnvoyBinarySwitcher({
    service: "envoy",
    store,
    links,
    getServingPlan: () => world.binaryPath === undefined ? undefined : { binaryPath: world.binaryPath } as Plan,
    getSwitchState: () => world.switched,
    findRestartBlocker: () => world.notNow,
    check: async (path) => {
      world.checks++;
      await world.checking;
      return typeof world.checkResult === "function" ? world.checkResult(path) : world.checkResult;
    },
    trigger: () => {
      world.switched = "requested";
      world.onTrigger();
      return `r${++requests}`;
    },
    log: (fact) => void logged.push(fact),
  });
  const settle = async (write: () => Promise<void>) => {
    world.switched = "settling";
    await write();
    world.switched = undefined;
  };
  return {
    store,
    logged,
    world,
    change,
    links,
    /** Pushes a binary with the content `text`, simulates its epoch going LIVE and returns its digest. */
    async pushAndGoLive(text: string): Promise<string> {
      const switched = await change.storeUploadAndSwitchToIt(makeUpload(text), options);
      ok(switched.kind === "switched", JSON.stringify(switched));
      world.binaryPath = store.getBinaryPath(switched.digest);
      world.switched = "on_probation";
      return switched.digest!;
    },
    keep: () => settle(() => links.commitBinarySwitch([])),
    undo: (path?: string) => settle(() => links.revertBinarySwitch("it died", path)),
    /** Blocks the check of a pushed binary until the returned function is called. */
    blockCheck(): () => void {
      const { promise, resolve } = Promise.withResolvers<void>();
      world.checking = promise;
      return resolve;
    },
    loggedKinds: () => logged.map(({ kind }) => kind),
    async [Symbol.asyncDispose]() {
      await links.flushWritesAndUnlock();
      await directory[Symbol.asyncDispose]();
    },
  };
}

const getOutcomeName = (switched: SwitchResult) => switched.kind === "refused" ? switched.refusal.name : switched.kind;

Deno.test("a binary that passes probation stays current and becomes the previous binary at the next push", async () => {
  await using fixture = await createBinarySwitchFixture();
  const one = await fixture.pushAndGoLive("one");
  deepStrictEqual(await fixture.store.readSymlinkTargets(), { current: one });
  const listed = await fixture.change.list();
  deepStrictEqual(listed.kind === "listed" && listed.list.probation, { to: one, live: true });
  await fixture.keep();
  deepStrictEqual(fixture.loggedKinds(), ["binary_switched", "binary_kept"]);
  const two = await fixture.pushAndGoLive("two");
  deepStrictEqual(await fixture.store.readSymlinkTargets(), { current: two, previous: one });
});

Deno.test("a failed binary is rolled back to the previous one, even if that one is still on probation", async () => {
  await using fixture = await createBinarySwitchFixture();
  const one = await fixture.pushAndGoLive("one");
  strictEqual((await fixture.change.storeUploadAndSwitchToIt(makeUpload("two"), options)).kind, "switched");
  await fixture.undo(fixture.store.getBinaryPath(one));
  const { from, to, why } = fixture.logged.find((fact) => fact.kind === "binary_rolled_back")!;
  deepStrictEqual([from.length, to, why], [64, one, "it died"]);
  deepStrictEqual(await fixture.store.readSymlinkTargets(), { current: one });
  deepStrictEqual(JSON.parse(Deno.readTextFileSync(`${fixture.store.directory}/envoy/pending.json`)).digest, one);
  ok(fixture.links.hasPendingSwitch);
  await fixture.keep();
  deepStrictEqual(fixture.logged.at(-1), { kind: "binary_kept", service: "envoy", digest: one });
});

Deno.test("a rollback after several pushes within one probation restores the links of the last good binary", async () => {
  await using fixture = await createBinarySwitchFixture();
  for (const text of ["old", "good"]) {
    await fixture.pushAndGoLive(text);
    await fixture.keep();
  }
  const good = await fixture.store.readSymlinkTargets();
  for (const text of ["one", "two", "three"]) await fixture.pushAndGoLive(text);
  await fixture.undo(fixture.store.getBinaryPath(good.current));
  deepStrictEqual([await fixture.store.readSymlinkTargets(), fixture.links.hasPendingSwitch], [good, false]);
  deepStrictEqual(fixture.loggedKinds().filter((kind) => kind === "binary_rolled_back").length, 1);
});

Deno.test("a rollback that the core requests synchronously during the trigger is not missed", async () => {
  await using fixture = await createBinarySwitchFixture();
  let undone = Promise.resolve();
  fixture.world.onTrigger = () => undone = fixture.links.revertBinarySwitch("it was dropped", "/envoy");
  strictEqual((await fixture.change.storeUploadAndSwitchToIt(makeUpload("one"), options)).kind, "switched");
  await undone;
  deepStrictEqual(await fixture.store.readSymlinkTargets(), {});
  ok(fixture.loggedKinds().includes("binary_rolled_back"));
});

Deno.test("a push is refused while another switch is in progress or the service is stopping", async () => {
  await using fixture = await createBinarySwitchFixture();
  const unblockCheck = fixture.blockCheck();
  const first = fixture.change.storeUploadAndSwitchToIt(makeUpload("one"), options);
  strictEqual(getOutcomeName(await fixture.change.storeUploadAndSwitchToIt(makeUpload("two"), options)), "push_busy");
  await until("the first push is being checked", () => fixture.world.checks === 1);
  strictEqual(getOutcomeName(await fixture.change.rollBack(undefined, undefined, options)), "push_busy");
  unblockCheck();
  strictEqual((await first).kind, "switched");
  for (const switched of ["requested", "settling"] as const) {
    fixture.world.switched = switched;
    strictEqual(
      getOutcomeName(await fixture.change.storeUploadAndSwitchToIt(makeUpload("two"), options)),
      "push_busy",
      switched,
    );
  }
  await using other = await createBinarySwitchFixture();
  other.world.notNow = "it is stopping";
  strictEqual(getOutcomeName(await other.change.storeUploadAndSwitchToIt(makeUpload("two"), options)), "push_not_now");
});

Deno.test("if the epoch on probation dies while the next push is checked, both binaries are discarded", async () => {
  await using fixture = await createBinarySwitchFixture();
  await fixture.pushAndGoLive("one");
  const unblockCheck = fixture.blockCheck();
  const second = fixture.change.storeUploadAndSwitchToIt(makeUpload("two"), options);
  await until("the second push is being checked", () => fixture.world.checks === 2);
  const undone = fixture.undo("/envoy");
  unblockCheck();
  strictEqual(getOutcomeName(await second), "push_not_now");
  await undone;
  deepStrictEqual(await fixture.store.readSymlinkTargets(), {});
});

Deno.test("a push is refused if the epoch on probation dies while the symlinks are being written", async () => {
  await using fixture = await createBinarySwitchFixture();
  await fixture.pushAndGoLive("one");
  const { store } = fixture;
  const switchTo = store.switchTo.bind(store);
  let undone = Promise.resolve();
  store.switchTo = async (digest) => {
    const pending = await switchTo(digest);
    undone = fixture.undo("/envoy");
    return pending;
  };
  strictEqual(
    getOutcomeName(await fixture.change.storeUploadAndSwitchToIt(makeUpload("two"), options)),
    "push_not_now",
  );
  await undone;
  deepStrictEqual(await store.readSymlinkTargets(), {});
});

Deno.test("probation can end while the next push is being received, and that push continues", async () => {
  await using fixture = await createBinarySwitchFixture();
  const one = await fixture.pushAndGoLive("one");
  const unblockCheck = fixture.blockCheck();
  const second = fixture.change.storeUploadAndSwitchToIt(makeUpload("two"), options);
  await fixture.keep();
  ok(fixture.loggedKinds().includes("binary_kept"));
  unblockCheck();
  const switched = await second;
  ok(switched.kind === "switched");
  deepStrictEqual(await fixture.store.readSymlinkTargets(), { current: switched.digest, previous: one });
});

Deno.test("a binary accepted just before shutdown needs no repair at the next start", async () => {
  await using fixture = await createBinarySwitchFixture();
  const one = await fixture.pushAndGoLive("one");
  void fixture.keep();
  await fixture.links.flushWritesAndUnlock();
  const later = new FileBinaryStore(
    fixture.store.directory,
    () => ({ publicKeys: [], maxBytes: 100, installed: "/envoy" }),
  );
  deepStrictEqual([await later.createAndRepairDirectory(), await later.readSymlinkTargets()], [{ repairs: [] }, {
    current: one,
  }]);
});

Deno.test("a binary that another handoff has already started is not rolled back", async () => {
  await using fixture = await createBinarySwitchFixture();
  const one = await fixture.pushAndGoLive("one");
  await fixture.undo(fixture.store.getBinaryPath(one));
  deepStrictEqual([await fixture.store.readSymlinkTargets(), fixture.loggedKinds()], [{ current: one }, [
    "binary_switched",
  ]]);
});

Deno.test("a binary that fails its check is not stored, and the store's lock is released", async () => {
  await using fixture = await createBinarySwitchFixture();
  fixture.world.checkResult = refusal("hot_restart_version_differs", "other");
  strictEqual(
    getOutcomeName(await fixture.change.storeUploadAndSwitchToIt(makeUpload("one"), options)),
    "hot_restart_version_differs",
  );
  deepStrictEqual(await fixture.store.list(undefined), []);
  strictEqual(await fixture.store.lock(), undefined);
  fixture.store.unlock();
});

Deno.test("a refusal refers to the pushed executable, not to its temporary file", async () => {
  await using fixture = await createBinarySwitchFixture();
  fixture.world.checkResult = (path: string) => refusal("binary_not_elf", `run ${path}: not an ELF executable`);
  const pushed = await fixture.change.storeUploadAndSwitchToIt(makeUpload("one"), options);
  strictEqual(pushed.kind === "refused" && pushed.refusal.detail, "run the pushed executable: not an ELF executable");
});

Deno.test("after a rollback from a binary that another tool linked, `current` points to the serving binary", async () => {
  await using fixture = await createBinarySwitchFixture();
  const one = await fixture.pushAndGoLive("one");
  await fixture.keep();
  const received = await fixture.store.receive(makeUpload("two"));
  ok(received.kind === "received");
  await fixture.store.add(received, "1");
  await fixture.store.switchTo(received.digest);
  await fixture.store.commitSwitch();
  await fixture.undo(fixture.store.getBinaryPath(one));
  strictEqual((await fixture.store.readSymlinkTargets()).current, one);
});

Deno.test("if a push fails as the serving epoch dies, `current` is rolled back unless another tool has changed it", async () => {
  for (const isNewer of [false, true]) {
    await using fixture = await createBinarySwitchFixture();
    const { links, store } = fixture;
    const one = await fixture.pushAndGoLive("one");
    await fixture.keep();
    strictEqual((await fixture.change.storeUploadAndSwitchToIt(makeUpload("two"), options)).kind, "switched");
    const received = await store.receive(makeUpload("three"));
    ok(received.kind === "received");
    await store.add(received, "1");
    if (isNewer) await store.switchTo(received.digest);
    // Run two rollbacks of the binary concurrently, because the state machine can request both in one transition.
    await Promise.all([
      links.revertBinarySwitch("superseded_by_crash", store.getBinaryPath(one)),
      links.revertBinarySwitch("it died", "/envoy", store.getBinaryPath(one)),
    ]);
    strictEqual((await store.readSymlinkTargets()).current, isNewer ? received.digest : undefined);
  }
});
