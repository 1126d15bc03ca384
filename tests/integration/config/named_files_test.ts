/**
 * Tests --watch-files, which hot restarts Envoy when a file referenced by the bootstrap changes.
 *
 * @module
 */
import assert from "node:assert/strict";
import { freeBaseId, removeSharedMemory } from "../../support/envoy/base_ids.ts";
import { writeBootstrap } from "../../support/envoy/bootstrap.ts";
import { spawnEnvoy } from "../../support/envoy/envoys.ts";
import type { Epochd } from "../../support/epochd.ts";
import { fetchOnce } from "../../support/traffic/http_client.ts";
import { freePorts } from "../../support/ports.ts";
import { tempDir } from "../../support/tempdir.ts";
import { until } from "../../support/until.ts";
import { createFixture, findEvents, type Fixture, waitForHandoff } from "../fixture.ts";

const SHORT_DRAIN = { drainTimeMs: 1_000, parentShutdownTimeMs: 2_000 };

/** Starts epochd with --watch-files and a route `/file` that returns the content `path` had when Envoy started. */
async function startWithWatchedFile(fixture: Fixture, path: string): Promise<Epochd> {
  fixture.editBootstrap({ bodyPath: path });
  const epochd = await fixture.start({ ...SHORT_DRAIN, extraArguments: ["--watch-files"] });
  const { files } = await epochd.waitForEvent("referenced_files_watched");
  assert.deepEqual(files, [path]);
  return epochd;
}

async function fetchFileRoute(fixture: Fixture): Promise<string> {
  return (await fetchOnce(fixture.listener, { path: "/file" })).body;
}

Deno.test("--watch-files: a changed file triggers a handoff unless Envoy rejects its content", async () => {
  await using fixture = createFixture();
  const path = fixture.directory.write("body", "one");
  const epochd = await startWithWatchedFile(fixture, path);
  const traffic = fixture.startTraffic();
  Deno.writeTextFileSync(path, "two");
  assert.equal((await epochd.waitForEvent("handoff_began")).source, "files");
  await waitForHandoff(epochd, 1);
  // The predecessor may accept connections until it receives the drain request.
  await until("the new content is served", async () => await fetchFileRoute(fixture) === "two");
  // Exceeds Envoy's size limit for a direct response. The refusal is logged as trigger_dropped if the predecessor is
  // still draining, and as handoff_failed otherwise.
  Deno.writeTextFileSync(path, "x".repeat(5_000));
  const listRefusals = () => findEvents(epochd, "trigger_dropped", "handoff_failed").map(({ refusal }) => refusal);
  await until("the oversized file is refused", () => listRefusals().length > 0);
  assert.deepEqual(listRefusals(), ["bootstrap_invalid"]);
  assert.equal(await fetchFileRoute(fixture), "two");
  Deno.writeTextFileSync(path, "three");
  await until("the corrected file is served", async () => await fetchFileRoute(fixture) === "three");
  const { failed } = await traffic.stop();
  assert.equal(failed, 0);
  const off = await epochd.command("config", "set", "services.envoy.watch_files=false", "--no-persist");
  assert.match(off.stderr, /it is set by --watch-files/);
  epochd.signal("SIGTERM");
  assert.equal((await epochd.exit).code, 0);
  assert.deepEqual(findEvents(epochd, "bug"), []);
});

Deno.test("--watch-files: a file that the bootstrap no longer references is not watched", async () => {
  await using fixture = createFixture();
  const path = fixture.directory.write("body", "one");
  const epochd = await startWithWatchedFile(fixture, path);
  fixture.editBootstrap({ generation: "second" });
  await epochd.waitForEvent("referenced_files_watched", ({ files }) => (files as string[]).length === 0);
  Deno.writeTextFileSync(path, "two");
  await waitForHandoff(epochd, 1, "done");
  fixture.editBootstrap({ generation: "third" });
  await waitForHandoff(epochd, 2);
  assert.deepEqual(findEvents(epochd, "referenced_file_changed"), []);
});

Deno.test("Envoy reloads a file by itself only on a rename onto it or a change in its watched_directory", async () => {
  await using scratch = tempDir();
  const [listenPort, adminPort, port] = freePorts(3) as [number, number, number];
  const swap = (version: string) => {
    scratch.write(`map/..${version}/lds.yaml`, JSON.stringify({ resources: [buildListener(version, port)] }));
    scratch.write(`map/..${version}/body`, version);
    Deno.symlinkSync(`..${version}`, scratch.at("map/..data_tmp"));
    Deno.renameSync(scratch.at("map/..data_tmp"), scratch.at("map/..data"));
  };
  swap("one");
  for (const name of ["lds.yaml", "body"]) Deno.symlinkSync(`..data/${name}`, scratch.at(`map/${name}`));
  const bootstrapPath = writeBootstrap(scratch.at("envoy.yaml"), {
    listenPort,
    adminPort,
    bodyPath: scratch.at("map/body"),
    change: (bootstrap) => {
      bootstrap.dynamic_resources = { lds_config: { path_config_source: { path: scratch.at("map/lds.yaml") } } };
      const [manager] = bootstrap.static_resources.listeners[0].filter_chains[0].filters;
      const [host] = manager.typed_config.route_config.virtual_hosts;
      const watched = { filename: scratch.at("map/body"), watched_directory: { path: scratch.at("map") } };
      host.routes.unshift({ match: { path: "/watched" }, direct_response: { status: 200, body: watched } });
    },
  });
  const baseId = freeBaseId();
  await using envoy = spawnEnvoy({ bootstrapPath, baseId });
  const fetchServedVersions = async () => {
    const get = async (path: string, port = listenPort) => (await fetchOnce({ port }, { path })).body;
    return [await get("/watched"), await get("/file"), /one|two/.exec(await get("/listeners", adminPort))?.[0]];
  };
  try {
    await envoy.untilLive({ port: adminPort });
    await until(
      "Envoy serves the first version of all three files",
      async () => (await fetchServedVersions()).join() === "one,one,one",
    );
    swap("two");
    await until(
      "Envoy has reloaded the file in the watched directory",
      async () => (await fetchServedVersions())[0] === "two",
    );
    assert.deepEqual(await fetchServedVersions(), ["two", "one", "one"]);
    Deno.copyFileSync(scratch.at("map/lds.yaml"), scratch.at("map/new"));
    Deno.renameSync(scratch.at("map/new"), scratch.at("map/lds.yaml"));
    await until("Envoy has reloaded the renamed LDS file", async () => (await fetchServedVersions())[2] === "two");
    assert.equal((await fetchServedVersions())[1], "one");
  } finally {
    await envoy[Symbol.asyncDispose]();
    removeSharedMemory(baseId);
  }
});

function buildListener(name: string, port: number) {
  const type = "type.googleapis.com/envoy.extensions.filters.network.tcp_proxy.v3.TcpProxy";
  const filters = [{ name: "tcp", typed_config: { "@type": type, stat_prefix: "tcp", cluster: "none" } }];
  return {
    "@type": "type.googleapis.com/envoy.config.listener.v3.Listener",
    name,
    address: { socket_address: { address: "127.0.0.1", port_value: port } },
    filter_chains: [{ filters }],
  };
}
