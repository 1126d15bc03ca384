/**
 * Leftover or foreign shared memory segments that epochd finds at startup.
 *
 * @module
 */

import assert from "node:assert/strict";
import { freeBaseId, readSharedMemoryFlags, sharedMemoryPath } from "../../../support/envoy/base_ids.ts";
import { writeBootstrap } from "../../../support/envoy/bootstrap.ts";
import { envoyPath, spawnEnvoy } from "../../../support/envoy/envoys.ts";
import { epochdCommand } from "../../../support/epochd.ts";
import { freePorts } from "../../../support/ports.ts";
import { tempDir } from "../../../support/tempdir.ts";
import { until, within } from "../../../support/until.ts";
import { startBlackHole } from "../../../support/xds/xds.ts";
import type { Scenario } from "../support/scenario.ts";
import type { ScenarioContext } from "../support/context.ts";
import { rootSkipReason } from "../../../support/system/privileges.ts";

/** Builds the bytes of a hot restart segment in Envoy's layout: size, layout version, two mutexes, flags. */
function buildSharedMemoryBytes(
  sizeBytes: number,
  header: { readonly size: number; readonly layout: number; readonly flags: number },
) {
  const bytes = new Uint8Array(sizeBytes);
  const view = new DataView(bytes.buffer);
  view.setBigUint64(0, BigInt(header.size), true);
  view.setBigUint64(8, BigInt(header.layout), true);
  if (sizeBytes >= 104) view.setBigUint64(96, BigInt(header.flags), true);
  return bytes;
}

interface InvalidSegmentCase {
  readonly description: string;
  readonly create: (path: string) => void;
  readonly detailPattern: RegExp;
}

const INVALID_SEGMENTS: readonly InvalidSegmentCase[] = [
  {
    description: "whose size does not match its header",
    create: (path) =>
      Deno.writeFileSync(path, buildSharedMemoryBytes(208, { size: 104, layout: 11, flags: 0 }), { mode: 0o600 }),
    detailPattern: /not created by an Envoy/,
  },
  {
    description: "of another size",
    create: (path) =>
      Deno.writeFileSync(path, buildSharedMemoryBytes(208, { size: 208, layout: 11, flags: 0 }), { mode: 0o600 }),
    detailPattern: /layout 11\.208, expected 11\.104/,
  },
  {
    description: "of another layout version",
    create: (path) =>
      Deno.writeFileSync(path, buildSharedMemoryBytes(104, { size: 104, layout: 12, flags: 0 }), { mode: 0o600 }),
    detailPattern: /layout 12\.104, expected 11\.104/,
  },
  {
    description: "that is truncated",
    create: (path) =>
      Deno.writeFileSync(path, buildSharedMemoryBytes(16, { size: 104, layout: 11, flags: 0 }), { mode: 0o600 }),
    detailPattern: /not created by an Envoy/,
  },
  {
    description: "that is a directory",
    create: (path) => Deno.mkdirSync(path),
    detailPattern: /not a regular file/,
  },
  {
    description: "that is a symlink",
    create: (path) => Deno.symlinkSync("/etc/hostname", path),
    detailPattern: /not a regular file/,
  },
];

async function assertStartRefused(
  context: ScenarioContext,
  baseId: number,
  detailPattern: RegExp,
  name = "segment_foreign",
): Promise<void> {
  const fixture = context.startEpochd({ baseId });
  assert.equal((await within("epochd's exit", fixture.epochd.exit)).code, 3);
  const refused = await fixture.waitForEvent("preflight_refused", undefined, 0);
  assert.equal(refused.refusal, name);
  assert.match(String(refused.detail), detailPattern);
  assert.match(String(refused.detail), new RegExp(`base id ${baseId}|base-id`));
  assert.equal(fixture.hasReadyMarker(), false);
  assert.equal(fixture.countEvents("epoch_spawned"), 0);
}

const refusals: readonly Scenario[] = INVALID_SEGMENTS.map(({ description, create, detailPattern }) => ({
  name: `a shared memory segment ${description} fails the start with exit code 3 and is left untouched`,
  async run(context) {
    const baseId = freeBaseId();
    const path = sharedMemoryPath(baseId);
    create(path);
    // Some cases put a directory at the shared memory segment's path, which the usual cleanup cannot remove.
    context.use({ [Symbol.dispose]: () => void Deno.remove(path, { recursive: true }).catch(() => {}) });
    const before = Deno.lstatSync(path);
    await assertStartRefused(context, baseId, detailPattern);
    const after = Deno.lstatSync(path);
    assert.deepEqual([after.ino, after.size, after.mtime], [before.ino, before.size, before.mtime]);
    return "exit 3; nothing started or modified";
  },
}));

export const scenarios: readonly Scenario[] = [
  {
    name: "a leftover segment with INITIALIZING set is recreated at startup",
    async run(context) {
      const baseId = freeBaseId();
      Deno.writeFileSync(sharedMemoryPath(baseId), buildSharedMemoryBytes(104, { size: 104, layout: 11, flags: 1 }), {
        mode: 0o600,
      });
      const fixture = await context.startServing({ baseId });
      assert.equal(readSharedMemoryFlags(baseId) & 1n, 0n);
      assert.equal(await fixture.editBootstrapAndAwaitHandoff(), 1);
      await fixture.assertHealthy(1);
      return "segment recreated; handoffs work";
    },
  },
  {
    name: "epochd starts after both Envoys of an earlier handoff were killed",
    async run(context) {
      const baseId = freeBaseId();
      const { path } = context.use(tempDir());
      const [listenPort, adminPort, holePort] = freePorts(3) as [number, number, number];
      const bootstrapPath = writeBootstrap(`${path}/envoy.yaml`, { listenPort, adminPort });
      const parent = context.use(spawnEnvoy({ baseId, bootstrapPath }));
      await parent.untilLive({ port: adminPort });
      // This child waits for xDS forever, so INITIALIZING stays set.
      const { port } = context.use(startBlackHole(holePort));
      const waiting = writeBootstrap(`${path}/waiting.yaml`, {
        listenPort,
        adminPort,
        xds: { kind: "ads", port, initialFetchTimeoutMs: 0 },
      });
      const child = context.use(spawnEnvoy({ baseId, bootstrapPath: waiting, epoch: 1 }));
      await until("the child has set INITIALIZING", () => (readSharedMemoryFlags(baseId) & 1n) === 1n, { everyMs: 1 });
      for (const envoy of [child, parent]) envoy.kill("SIGKILL");
      await Promise.all([child.exit, parent.exit]);
      const fixture = await context.startServing({ baseId });
      assert.equal(await fixture.editBootstrapAndAwaitHandoff(), 1);
      await fixture.assertHealthy(1);
      return "segment recreated; handoffs work";
    },
  },
  ...refusals,
  {
    name: "another user's segment fails the start with exit code 3 and names both uids",
    skipReason: rootSkipReason,
    async run(context) {
      const nobody = 65_534;
      const baseId = freeBaseId();
      Deno.writeFileSync(sharedMemoryPath(baseId), buildSharedMemoryBytes(104, { size: 104, layout: 11, flags: 0 }), {
        mode: 0o600,
      });
      const directory = context.use(tempDir());
      Deno.mkdirSync(directory.at("run"), { mode: 0o700 });
      for (const path of [directory.path, directory.at("run")]) Deno.chownSync(path, nobody, nobody);
      const asNobody = ["setpriv", "--reuid", `${nobody}`, "--regid", `${nobody}`, "--clear-groups"] as const;
      const program = [...asNobody, ...epochdCommand()] as unknown as readonly [string, ...string[]];
      const fixture = context.startEpochd({ baseId, directory, program, environment: { HOME: directory.path } });
      assert.equal((await within("epochd's exit", fixture.epochd.exit)).code, 3);
      const refused = await fixture.waitForEvent("preflight_refused", undefined, 0);
      assert.equal(refused.refusal, "segment_foreign");
      assert.match(String(refused.detail), /belongs to uid 0, epochd and Envoy run as uid 65534/);
      return "exit 3; nothing started";
    },
  },
  {
    name: "root replaces another user's segment, as Envoy does",
    skipReason: rootSkipReason,
    async run(context) {
      const baseId = freeBaseId();
      Deno.writeFileSync(sharedMemoryPath(baseId), buildSharedMemoryBytes(104, { size: 104, layout: 11, flags: 1 }), {
        mode: 0o600,
      });
      Deno.chownSync(sharedMemoryPath(baseId), 65_534, 65_534);
      const fixture = await context.startServing({ baseId });
      assert.equal(await fixture.editBootstrapAndAwaitHandoff(), 1);
      assert.equal(Deno.statSync(sharedMemoryPath(baseId)).uid, 0);
      return "segment replaced; handoffs work";
    },
  },
  {
    name: "a base id in use by another Envoy fails the start with exit code 3 and leaves that Envoy serving",
    async run(context) {
      const baseId = freeBaseId();
      const { path } = context.use(tempDir());
      const [listenPort, adminPort] = freePorts(2) as [number, number];
      const bootstrapPath = writeBootstrap(`${path}/envoy.yaml`, { listenPort, adminPort });
      const other = context.use(spawnEnvoy({ baseId, bootstrapPath, envoyPath: envoyPath() }));
      await other.untilLive({ port: adminPort });
      const traffic = context.startTraffic(listenPort);
      await assertStartRefused(context, baseId, new RegExp(`held by process ${other.pid}`), "base_id_held");
      await until("the other Envoy is still serving", () => traffic.snapshot().requests > 50);
      await traffic.stop();
      // Stop the other Envoy now, or the fixture's cleanup would mistake it for one that epochd leaked.
      await other[Symbol.asyncDispose]();
      return "exit 3; the other Envoy kept serving";
    },
  },
];
