/**
 * Leftover or foreign shared memory segments that epochd finds at startup.
 *
 * @module
 */

import assert from "node:assert/strict";
import { freeBaseId, segmentFlags, segmentPath } from "../../../support/envoy/base_ids.ts";
import { writeBootstrap } from "../../../support/envoy/bootstrap.ts";
import { envoyPath, spawnEnvoy } from "../../../support/envoy/envoys.ts";
import { epochdCommand } from "../../../support/epochd.ts";
import { freePorts } from "../../../support/ports.ts";
import { tempDir } from "../../../support/tempdir.ts";
import { until, within } from "../../../support/until.ts";
import { blackHole } from "../../../support/xds/xds.ts";
import type { Scenario } from "../support/scenario.ts";
import type { Stage } from "../support/stage.ts";
import { rootSkipReason } from "../../../support/system/privileges.ts";

/** Builds the bytes of a hot restart segment in Envoy's layout: size, layout version, two mutexes, flags. */
function segment(sizeBytes: number, says: { readonly size: number; readonly layout: number; readonly flags: number }) {
  const bytes = new Uint8Array(sizeBytes);
  const view = new DataView(bytes.buffer);
  view.setBigUint64(0, BigInt(says.size), true);
  view.setBigUint64(8, BigInt(says.layout), true);
  if (sizeBytes >= 104) view.setBigUint64(96, BigInt(says.flags), true);
  return bytes;
}

interface Found {
  readonly what: string;
  readonly put: (path: string) => void;
  readonly says: RegExp;
}

const REFUSED: readonly Found[] = [
  {
    what: "whose size does not match its header",
    put: (path) => Deno.writeFileSync(path, segment(208, { size: 104, layout: 11, flags: 0 }), { mode: 0o600 }),
    says: /not made by an Envoy/,
  },
  {
    what: "of another size",
    put: (path) => Deno.writeFileSync(path, segment(208, { size: 208, layout: 11, flags: 0 }), { mode: 0o600 }),
    says: /layout 11\.208, expected 11\.104/,
  },
  {
    what: "of another layout version",
    put: (path) => Deno.writeFileSync(path, segment(104, { size: 104, layout: 12, flags: 0 }), { mode: 0o600 }),
    says: /layout 12\.104, expected 11\.104/,
  },
  {
    what: "that is truncated",
    put: (path) => Deno.writeFileSync(path, segment(16, { size: 104, layout: 11, flags: 0 }), { mode: 0o600 }),
    says: /not made by an Envoy/,
  },
  {
    what: "that is a directory",
    put: (path) => Deno.mkdirSync(path),
    says: /not a regular file/,
  },
  {
    what: "that is a symlink",
    put: (path) => Deno.symlinkSync("/etc/hostname", path),
    says: /not a regular file/,
  },
];

async function refusedStart(stage: Stage, baseId: number, says: RegExp, name = "segment_foreign"): Promise<void> {
  const scene = stage.prepare({ baseId });
  assert.equal((await within("epochd's exit", scene.epochd.exit)).code, 3);
  const refused = await scene.event("preflight_refused", undefined, 0);
  assert.equal(refused.refusal, name);
  assert.match(String(refused.detail), says);
  assert.match(String(refused.detail), new RegExp(`base id ${baseId}|base-id`));
  assert.equal(scene.hasMarker(), false);
  assert.equal(scene.count("epoch_spawned"), 0);
}

const refusals: readonly Scenario[] = REFUSED.map(({ what, put, says }) => ({
  name: `a shared memory segment ${what} fails the start with exit code 3 and is left untouched`,
  async run(stage) {
    const baseId = freeBaseId();
    const path = segmentPath(baseId);
    put(path);
    // The usual segment cleanup cannot remove a directory.
    stage.use({ [Symbol.dispose]: () => void Deno.remove(path, { recursive: true }).catch(() => {}) });
    const before = Deno.lstatSync(path);
    await refusedStart(stage, baseId, says);
    const after = Deno.lstatSync(path);
    assert.deepEqual([after.ino, after.size, after.mtime], [before.ino, before.size, before.mtime]);
    return "exit 3; nothing started or modified";
  },
}));

export const scenarios: readonly Scenario[] = [
  {
    name: "a leftover segment with INITIALIZING set is recreated at startup",
    async run(stage) {
      const baseId = freeBaseId();
      Deno.writeFileSync(segmentPath(baseId), segment(104, { size: 104, layout: 11, flags: 1 }), { mode: 0o600 });
      const scene = await stage.serve({ baseId });
      assert.equal(segmentFlags(baseId) & 1n, 0n);
      assert.equal(await scene.goodChange(), 1);
      await scene.unharmed(1);
      return "segment recreated; handoffs work";
    },
  },
  {
    name: "epochd starts after both Envoys of an earlier handoff were killed",
    async run(stage) {
      const baseId = freeBaseId();
      const { path } = stage.use(tempDir());
      const [listenPort, adminPort, holePort] = freePorts(3) as [number, number, number];
      const bootstrapPath = writeBootstrap(`${path}/envoy.yaml`, { listenPort, adminPort });
      const parent = stage.use(spawnEnvoy({ baseId, bootstrapPath }));
      await parent.untilLive({ port: adminPort });
      // This child waits for xDS forever, so INITIALIZING stays set.
      const { port } = stage.use(blackHole(holePort));
      const waiting = writeBootstrap(`${path}/waiting.yaml`, {
        listenPort,
        adminPort,
        xds: { kind: "ads", port, initialFetchTimeoutMs: 0 },
      });
      const child = stage.use(spawnEnvoy({ baseId, bootstrapPath: waiting, epoch: 1 }));
      await until("the child has set INITIALIZING", () => (segmentFlags(baseId) & 1n) === 1n, { everyMs: 1 });
      for (const envoy of [child, parent]) envoy.kill("SIGKILL");
      await Promise.all([child.exit, parent.exit]);
      const scene = await stage.serve({ baseId });
      assert.equal(await scene.goodChange(), 1);
      await scene.unharmed(1);
      return "segment recreated; handoffs work";
    },
  },
  ...refusals,
  {
    name: "another user's segment fails the start with exit code 3 and names both uids",
    skipReason: rootSkipReason,
    async run(stage) {
      const nobody = 65_534;
      const baseId = freeBaseId();
      Deno.writeFileSync(segmentPath(baseId), segment(104, { size: 104, layout: 11, flags: 0 }), { mode: 0o600 });
      const directory = stage.use(tempDir());
      Deno.mkdirSync(directory.at("run"), { mode: 0o700 });
      for (const path of [directory.path, directory.at("run")]) Deno.chownSync(path, nobody, nobody);
      const asNobody = ["setpriv", "--reuid", `${nobody}`, "--regid", `${nobody}`, "--clear-groups"] as const;
      const program = [...asNobody, ...epochdCommand()] as unknown as readonly [string, ...string[]];
      const scene = stage.prepare({ baseId, directory, program, environment: { HOME: directory.path } });
      assert.equal((await within("epochd's exit", scene.epochd.exit)).code, 3);
      const refused = await scene.event("preflight_refused", undefined, 0);
      assert.equal(refused.refusal, "segment_foreign");
      assert.match(String(refused.detail), /belongs to uid 0, epochd and Envoy run as uid 65534/);
      return "exit 3; nothing started";
    },
  },
  {
    name: "root replaces another user's segment, as Envoy does",
    skipReason: rootSkipReason,
    async run(stage) {
      const baseId = freeBaseId();
      Deno.writeFileSync(segmentPath(baseId), segment(104, { size: 104, layout: 11, flags: 1 }), { mode: 0o600 });
      Deno.chownSync(segmentPath(baseId), 65_534, 65_534);
      const scene = await stage.serve({ baseId });
      assert.equal(await scene.goodChange(), 1);
      assert.equal(Deno.statSync(segmentPath(baseId)).uid, 0);
      return "segment replaced; handoffs work";
    },
  },
  {
    name: "a base id in use by another Envoy fails the start with exit code 3 and leaves that Envoy serving",
    async run(stage) {
      const baseId = freeBaseId();
      const { path } = stage.use(tempDir());
      const [listenPort, adminPort] = freePorts(2) as [number, number];
      const bootstrapPath = writeBootstrap(`${path}/envoy.yaml`, { listenPort, adminPort });
      const other = stage.use(spawnEnvoy({ baseId, bootstrapPath, envoyPath: envoyPath() }));
      await other.untilLive({ port: adminPort });
      const traffic = stage.load(listenPort);
      await refusedStart(stage, baseId, new RegExp(`held by process ${other.pid}`), "base_id_held");
      await until("the other Envoy is still serving", () => traffic.snapshot().requests > 50);
      await traffic.stop();
      // Stop it now, or the fixture's cleanup would mistake it for an Envoy leaked by epochd.
      await other[Symbol.asyncDispose]();
      return "exit 3; the other Envoy kept serving";
    },
  },
];
