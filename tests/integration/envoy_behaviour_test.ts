/**
 * Verifies, for each Envoy version and without epochd, the hot restart behaviour that epochd relies on or that its
 * relay protects against.
 *
 * @module
 */

import assert from "node:assert/strict";
import { serverInfo } from "../support/envoy/admin.ts";
import {
  freeBaseId,
  listHotRestartSockets,
  readSharedMemoryFlags,
  removeSharedMemory,
} from "../support/envoy/base_ids.ts";
import { writeBootstrap } from "../support/envoy/bootstrap.ts";
import { type BareEnvoy, ENVOY_VERSIONS, type EnvoyVersion, spawnEnvoy } from "../support/envoy/envoys.ts";
import { fetchOnce } from "../support/traffic/http_client.ts";
import { freePorts } from "../support/ports.ts";
import { readProcessInfo } from "../support/system/procfs.ts";
import { tempDir } from "../support/tempdir.ts";
import { until, within } from "../support/until.ts";
import { startBlackHole } from "../support/xds/xds.ts";

/** The message with which Envoy aborts when its hot restart parent or child is gone. */
const SENDMSG_ABORT_PATTERN = /sendmsg\(\) failed.*errno 111/;

interface EnvoyPair extends AsyncDisposable {
  readonly parent: BareEnvoy;
  readonly child: BareEnvoy;
  readonly admin: { readonly port: number };
  fetchStatusCode(): Promise<number>;
}

/** Starts a serving parent and a child that has taken over the admin address and is waiting for xDS. */
async function startWithInitialisingChild(version: EnvoyVersion, initialFetchTimeoutMs: number): Promise<EnvoyPair> {
  await using stack = new AsyncDisposableStack();
  const scratch = stack.use(tempDir());
  const [listenPort, adminPort, holePort] = freePorts(3) as [number, number, number];
  stack.use(startBlackHole(holePort));
  const baseId = freeBaseId();
  stack.defer(() => removeSharedMemory(baseId));
  const base = { listenPort, adminPort };
  const admin = { port: adminPort };
  const good = writeBootstrap(scratch.at("good.yaml"), base);
  const waiting = writeBootstrap(scratch.at("waiting.yaml"), {
    ...base,
    xds: { kind: "ads", port: holePort, initialFetchTimeoutMs },
  });
  const common = { version, baseId, parentShutdownTimeS: 60, extraArguments: ["--skip-hot-restart-on-no-parent"] };
  const parent = stack.use(spawnEnvoy({ ...common, bootstrapPath: good }));
  await parent.untilLive(admin);
  const child = stack.use(spawnEnvoy({ ...common, bootstrapPath: waiting, epoch: 1 }));
  await until("the child has taken over the admin address", async () => (await serverInfo(admin)).epoch === 1);
  const all = stack.move();
  return {
    parent,
    child,
    admin,
    fetchStatusCode: async () => (await fetchOnce({ port: listenPort }, { path: "/direct" })).status,
    [Symbol.asyncDispose]: () => all.disposeAsync(),
  };
}

for (const version of ENVOY_VERSIONS) {
  Deno.test(`Envoy ${version}: SIGTERM to an initialising child also terminates the serving parent`, async () => {
    await using pair = await startWithInitialisingChild(version, 0);
    pair.child.kill("SIGTERM");
    await pair.child.exit;
    assert.equal((await within("the parent's exit", pair.parent.exit)).code, 0);
    await assert.rejects(pair.fetchStatusCode(), /refused/);
  });

  Deno.test(`Envoy ${version}: SIGKILL to an initialising child leaves the parent serving`, async () => {
    await using pair = await startWithInitialisingChild(version, 0);
    pair.child.kill("SIGKILL");
    await pair.child.exit;
    assert.equal(await pair.fetchStatusCode(), 200);
  });
}

Deno.test("every Envoy version: worker threads plus a clear INITIALIZING flag imply LIVE", async () => {
  await Promise.all(ENVOY_VERSIONS.map(async (version) => {
    await using scratch = tempDir();
    const [listenPort, adminPort, holePort] = freePorts(3) as [number, number, number];
    const baseId = freeBaseId();
    // An unresponsive control plane delays each start, so the test would notice if it took an initialising Envoy for
    // LIVE.
    await using _silent = startBlackHole(holePort);
    const xds = { kind: "ads", port: holePort, initialFetchTimeoutMs: 1_000 } as const;
    const bootstrapPath = writeBootstrap(scratch.at("envoy.yaml"), { listenPort, adminPort, xds });
    const common = { version, baseId, bootstrapPath, parentShutdownTimeS: 60 };
    const assertLiveOnceInitialised = async (epoch: number, { pid }: BareEnvoy) => {
      await until(
        "Envoy has worker threads and the flag is clear",
        () => hasWorkers(pid) && readSharedMemoryFlags(baseId) === 0n,
        {
          everyMs: 1,
        },
      );
      const { state, epoch: answering } = await serverInfo({ port: adminPort });
      assert.deepEqual([state, answering], ["LIVE", epoch]);
    };
    await using first = spawnEnvoy(common);
    await assertLiveOnceInitialised(0, first);
    await using second = spawnEnvoy({ ...common, epoch: 1 });
    await assertLiveOnceInitialised(1, second);
  }));
});

function hasWorkers(pid: number): boolean {
  return [...Deno.readDirSync(`/proc/${pid}/task`)]
    .some(({ name }) => Deno.readTextFileSync(`/proc/${pid}/task/${name}/comm`).startsWith("wrk:"));
}

// Run the versions concurrently, because each Envoy retries for ten seconds before it aborts.
Deno.test("every Envoy version: an initialising child aborts if its parent is killed", async () => {
  await Promise.all(ENVOY_VERSIONS.map(async (version) => {
    await using pair = await startWithInitialisingChild(version, 1_000);
    pair.parent.kill("SIGKILL");
    await pair.parent.exit;
    const { signal } = await within(`the exit of child ${version}`, pair.child.exit);
    assert.equal(signal, "SIGABRT");
    await until("the child's abort message is logged", () => SENDMSG_ABORT_PATTERN.test(pair.child.log()));
  }));
});

Deno.test("every Envoy version: a parent that replies to a dead child aborts after ten seconds", async () => {
  await Promise.all(ENVOY_VERSIONS.map(async (version) => {
    await using scratch = tempDir();
    const [listenPort, adminPort] = freePorts(2) as [number, number];
    const baseId = freeBaseId();
    const common = {
      version,
      baseId,
      bootstrapPath: writeBootstrap(scratch.at("envoy.yaml"), { listenPort, adminPort }),
    };
    await using parent = spawnEnvoy(common);
    await parent.untilLive({ port: adminPort });
    Deno.kill(parent.pid, "SIGSTOP");
    {
      await using child = spawnEnvoy({ ...common, epoch: 1 });
      // Require three consecutive polls, because the child also sleeps briefly before it contacts its parent.
      let stalledPolls = 0;
      await until("the child is blocked waiting for its parent", () => {
        const stalled = readProcessInfo(child.pid)?.state === "S" && child.log().includes("response trailer map");
        return (stalledPolls = stalled ? stalledPolls + 1 : 0) >= 3;
      });
    }
    Deno.kill(parent.pid, "SIGCONT");
    const { signal } = await within(`the exit of parent ${version}`, parent.exit);
    assert.equal(signal, "SIGABRT");
    await until("the parent's abort message is logged", () => SENDMSG_ABORT_PATTERN.test(parent.log()));
    removeSharedMemory(baseId);
  }));
});

/** Starts a parent and a LIVE child, so that the parent is draining. */
async function startWithDrainingParent(
  version: EnvoyVersion,
  parentShutdownTimeS: number,
): Promise<Omit<EnvoyPair, "fetchStatusCode">> {
  await using stack = new AsyncDisposableStack();
  const scratch = stack.use(tempDir());
  const [listenPort, adminPort] = freePorts(2) as [number, number];
  const baseId = freeBaseId();
  stack.defer(() => removeSharedMemory(baseId));
  const bootstrapPath = writeBootstrap(scratch.at("envoy.yaml"), { listenPort, adminPort });
  const admin = { port: adminPort };
  const common = { version, baseId, bootstrapPath, parentShutdownTimeS };
  const parent = stack.use(spawnEnvoy(common));
  await parent.untilLive(admin);
  const child = stack.use(spawnEnvoy({ ...common, epoch: 1 }));
  await child.untilLive(admin);
  const all = stack.move();
  return { parent, child, admin, [Symbol.asyncDispose]: () => all.disposeAsync() };
}

Deno.test("every Envoy version: a LIVE child aborts ten seconds after its draining parent is killed", async () => {
  await Promise.all(ENVOY_VERSIONS.map(async (version) => {
    await using pair = await startWithDrainingParent(version, 60);
    pair.parent.kill("SIGKILL");
    const { signal } = await within(`the exit of child ${version}`, pair.child.exit);
    assert.equal(signal, "SIGABRT");
    await until("the child's abort message is logged", () => SENDMSG_ABORT_PATTERN.test(pair.child.log()));
  }));
});

Deno.test("every Envoy version: a draining parent exits immediately with 0 on SIGTERM", async () => {
  await Promise.all(ENVOY_VERSIONS.map(async (version) => {
    await using pair = await startWithDrainingParent(version, 60);
    pair.parent.kill("SIGTERM");
    assert.equal((await within("the parent's exit", pair.parent.exit)).code, 0);
  }));
});

Deno.test("every Envoy version: binds four hot restart sockets, child socket first", async () => {
  await Promise.all(ENVOY_VERSIONS.map(async (version) => {
    await using scratch = tempDir();
    const [listenPort, adminPort] = freePorts(2) as [number, number];
    const baseId = freeBaseId();
    const bootstrapPath = writeBootstrap(scratch.at("envoy.yaml"), { listenPort, adminPort });
    await using envoy = spawnEnvoy({ version, baseId, bootstrapPath });
    const seen = await until("Envoy has bound its parent socket", () => {
      const names = listHotRestartSockets(baseId);
      return names.some((name) => name.includes("domain_socket_parent")) && names;
    }, { everyMs: 1 });
    assert.ok(seen.some((name) => name.includes("domain_socket_child")), seen.join());
    await envoy.untilLive({ port: adminPort });
    assert.equal(listHotRestartSockets(baseId).length, 4);
  }));
});
