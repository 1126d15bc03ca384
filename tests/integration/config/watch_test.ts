/**
 * Tests the bootstrap file watch: edits, ConfigMap updates, and file events that leave the content unchanged.
 *
 * @module
 */
import assert from "node:assert/strict";
import type { Epochd } from "../../support/epochd.ts";
import { fetchOnce } from "../../support/traffic/http_client.ts";
import { until } from "../../support/until.ts";
import {
  assertExitedCleanly,
  assertNoFailures,
  createFixture,
  findEvents,
  type Fixture,
  waitForHandoff,
} from "../fixture.ts";

const SHORT_DRAIN = { drainTimeMs: 1_000, parentShutdownTimeMs: 2_000 };

Deno.test("editing the bootstrap triggers a handoff that drops no request", async () => {
  await using fixture = createFixture();
  const epochd = await fixture.start(SHORT_DRAIN);
  const traffic = fixture.startTraffic();
  await until("traffic flows", () => traffic.snapshot().requests > 50);
  fixture.editBootstrap({ generation: "second" });
  await waitForHandoff(epochd, 1, "done");
  await until("responses come from the new bootstrap", () => traffic.snapshot().generations.includes("second"));
  // Overwrite the file in place, like an editor that keeps the inode.
  Deno.writeTextFileSync(
    fixture.bootstrapPath,
    Deno.readTextFileSync(fixture.editBootstrap({ generation: "third" }, fixture.directory.at("third.yaml"))),
  );
  await waitForHandoff(epochd, 2, "done");
  await until("responses come from the new bootstrap", () => traffic.snapshot().generations.includes("third"));
  const report = await traffic.stop();
  assertNoFailures(report);
  assert.deepEqual(report.generations, ["first", "second", "third"]);
  assert.deepEqual(findEvents(epochd, "handoff_began").map(({ source }) => source), ["bootstrap", "bootstrap"]);
  assertExitedCleanly(epochd, [0, 1]);
});

Deno.test("edits within the debounce time cause one handoff with the last content", async () => {
  await using fixture = createFixture();
  const epochd = await fixture.start({ ...SHORT_DRAIN, extraArguments: ["--debounce", "1s"] });
  await waitForFileWatch(epochd);
  const countChanges = () => findEvents(epochd, "content_changed").length;
  // Keep editing until a change is logged, because the file watch does not report an edit made before its first read.
  await until(
    "an edit is logged",
    () => countChanges() > 0 || void fixture.editBootstrap({ generation: crypto.randomUUID() }),
    {
      everyMs: 200,
    },
  );
  for (let edit = 1; edit <= 5; edit++) {
    const before = countChanges();
    fixture.editBootstrap({ generation: `edit-${edit}` });
    await until(`edit ${edit} is logged`, () => countChanges() > before);
  }
  await waitForHandoff(epochd, 1, "done");
  const { headers } = await fetchOnce(fixture.listener, { path: "/direct" });
  assert.equal(headers.get("x-generation"), "edit-5");
  assert.equal(findEvents(epochd, "handoff_began").length, 1);
});

Deno.test("file events that leave the bootstrap's content unchanged trigger no handoff", async () => {
  await using fixture = createFixture();
  const epochd = await fixture.start({ ...SHORT_DRAIN, extraArguments: ["--debounce", "1s"] });
  await waitForFileWatch(epochd);
  const text = Deno.readTextFileSync(fixture.bootstrapPath);
  Deno.utimeSync(fixture.bootstrapPath, new Date(), new Date());
  fixture.directory.write("unrelated.yaml", "nothing to see\n");
  Deno.writeTextFileSync(fixture.bootstrapPath, text);
  Deno.chmodSync(fixture.bootstrapPath, 0o600);
  fixture.editBootstrap({});
  fixture.editBootstrap({ generation: "second" });
  await epochd.waitForEvent("content_changed");
  fixture.editBootstrap({});
  // epochd rereads the file when the debounce ends, so by this event all earlier file events have been handled.
  const dropped = await epochd.waitForEvent("trigger_dropped");
  assert.deepEqual([dropped.refusal, dropped.source], ["unchanged", "bootstrap"]);
  assert.deepEqual(findEvents(epochd, "handoff_began", "trigger_accepted"), []);
  // Check that the watch still works.
  fixture.editBootstrap({ generation: "third" });
  await waitForHandoff(epochd, 1);
  assert.equal(findEvents(epochd, "handoff_began").length, 1);
});

Deno.test("a ConfigMap update triggers a handoff only if the bootstrap's content changes", async () => {
  await using fixture = createFixture();
  const volume = fixture.directory.at("config");
  const map = createConfigMapVolume(volume);
  const renderBootstrap = (generation: string) =>
    Deno.readTextFileSync(fixture.editBootstrap({ generation }, fixture.directory.at(`${generation}.yaml`)));
  map.publish({ "envoy.yaml": renderBootstrap("first"), "other.conf": "1" });
  const epochd = await fixture.start({ ...SHORT_DRAIN, bootstrapPath: `${volume}/envoy.yaml` });
  await waitForFileWatch(epochd);
  const traffic = fixture.startTraffic();
  for (const [number, generation] of [[1, "second"], [2, "third"]] as const) {
    map.publish({ "envoy.yaml": renderBootstrap(generation), "other.conf": "1" });
    await waitForHandoff(epochd, number);
    await until("responses come from the new bootstrap", () => traffic.snapshot().generations.includes(generation));
    await waitForHandoff(epochd, number, "done");
  }
  // kubelet swaps the whole directory even if only another key of the ConfigMap changes.
  map.publish({ "envoy.yaml": renderBootstrap("third"), "other.conf": "2" });
  map.publish({ "envoy.yaml": renderBootstrap("fourth"), "other.conf": "2" });
  await epochd.waitForEvent("content_changed", undefined, { since: epochd.log.nextEventIndex() });
  map.publish({ "envoy.yaml": renderBootstrap("third"), "other.conf": "3" });
  await epochd.waitForEvent("trigger_dropped", ({ refusal }) => refusal === "unchanged");
  assertNoFailures(await traffic.stop());
  assert.equal(findEvents(epochd, "handoff_began").length, 2);
  assertExitedCleanly(epochd, [0, 1]);
});

Deno.test("a deleted bootstrap is logged and ignored, and its replacement triggers a handoff", async () => {
  await using fixture = createFixture();
  const epochd = await fixture.start(SHORT_DRAIN);
  await waitForFileWatch(epochd);
  Deno.removeSync(fixture.bootstrapPath);
  await epochd.waitForEvent("content_unusable");
  assert.equal((await fetchOnce(fixture.listener, { path: "/direct" })).status, 200);
  assert.deepEqual(findEvents(epochd, "handoff_began"), []);
  fixture.editBootstrap({ generation: "second" });
  await waitForHandoff(epochd, 1);
  await until("responses come from the new bootstrap", async () => await fetchGenerationHeader(fixture) === "second");
});

Deno.test("with --no-watch-config an edit takes effect only on SIGHUP", async () => {
  await using fixture = createFixture();
  const epochd = await fixture.start({ ...SHORT_DRAIN, extraArguments: ["--no-watch-config"] });
  fixture.editBootstrap({ generation: "second" });
  epochd.signal("SIGHUP");
  const { source } = await epochd.waitForEvent("handoff_began");
  assert.equal(source, "signal");
  await waitForHandoff(epochd, 1);
  await until("responses come from the new bootstrap", async () => await fetchGenerationHeader(fixture) === "second");
  assert.deepEqual(findEvents(epochd, "watch_changed", "content_changed"), []);
});

/** Returns the x-generation header of a new request. Poll it: the predecessor may still accept right after LIVE. */
async function fetchGenerationHeader(fixture: Fixture): Promise<string | undefined> {
  return (await fetchOnce(fixture.listener, { path: "/direct" })).headers.get("x-generation");
}

function waitForFileWatch(epochd: Epochd): Promise<unknown> {
  return epochd.waitForEvent("watch_changed", ({ mode }) => mode === "events");
}

/** Simulates a ConfigMap volume with the same steps as kubelet (pkg/volume/util/atomic_writer.go). */
function createConfigMapVolume(volume: string) {
  let serial = 0;
  Deno.mkdirSync(volume);
  return {
    publish(files: Readonly<Record<string, string>>): void {
      const directory = `..2026_01_02_03_04_${String(++serial).padStart(2, "0")}.${1_000_000_000 + serial}`;
      Deno.mkdirSync(`${volume}/${directory}`, { mode: 0o755 });
      for (const [name, text] of Object.entries(files)) Deno.writeTextFileSync(`${volume}/${directory}/${name}`, text);
      const old = readLink(`${volume}/..data`);
      Deno.symlinkSync(directory, `${volume}/..data_tmp`);
      Deno.renameSync(`${volume}/..data_tmp`, `${volume}/..data`);
      for (const name of Object.keys(files)) {
        if (readLink(`${volume}/${name}`) === undefined) Deno.symlinkSync(`..data/${name}`, `${volume}/${name}`);
      }
      if (old !== undefined) Deno.removeSync(`${volume}/${old}`, { recursive: true });
    },
  };
}

function readLink(path: string): string | undefined {
  try {
    return Deno.readLinkSync(path);
  } catch {
    return undefined;
  }
}
