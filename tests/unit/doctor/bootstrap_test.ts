import assert from "node:assert/strict";
import { checkStreamsSurviveDrain, checkUdpListenersAndFetchTimeouts } from "../../../lib/doctor/bootstrap.ts";
import type { Finding } from "../../../lib/doctor/check.ts";
import { createFakeMachine } from "./fake_machine.ts";

async function checkBootstrapAndGetFindingLookup(
  bootstrap: unknown,
  version = "x/1.39.3/y",
  config: Record<string, unknown> = {},
) {
  await using host = createFakeMachine();
  const path = host.dir.write("envoy.json", JSON.stringify(bootstrap));
  const service = host.running({}, { envoy_config: path, ...config });
  const identity = { ...service.serving!.identity!, version };
  const findings = await checkUdpListenersAndFetchTimeouts({ ...service, serving: { ...service.serving!, identity } });
  return (check: string): Finding => findings.find((finding) => finding.check === check) ?? assert.fail(check);
}

const makeSocketAddress = (protocol: string) => ({
  socket_address: { protocol, address: "127.0.0.1", port_value: 53 },
});
const plainUdpBootstrap = { static_resources: { listeners: [{ name: "dns", address: makeSocketAddress("UDP") }] } };

Deno.test("doctor fails a plain UDP listener if the serving Envoy is older than 1.40", async () => {
  const old = (await checkBootstrapAndGetFindingLookup(plainUdpBootstrap))("udp");
  assert.equal(old.verdict, "fail");
  assert.match(
    old.found,
    /dns: with Envoy 1\.39\.3 as the predecessor, clients get no responses from LIVE until the predecessor exits \(parent_shutdown_time 45s\)/,
  );
  assert.equal((await checkBootstrapAndGetFindingLookup(plainUdpBootstrap, "x/1.40.0/y"))("udp").verdict, "ok");
  assert.equal((await checkBootstrapAndGetFindingLookup(plainUdpBootstrap, "x/2.1.0/y"))("udp").verdict, "ok");
});

Deno.test("doctor accepts HTTP/3 and TCP listeners, reads camelCase fields and notes that LDS listeners are unchecked", async () => {
  const quic = { name: "h3", address: makeSocketAddress("UDP"), udpListenerConfig: { quicOptions: {} } };
  const found = (await checkBootstrapAndGetFindingLookup({
    staticResources: { listeners: [quic, { name: "tcp", address: makeSocketAddress("TCP") }] },
  }))("udp");
  assert.deepEqual([found.verdict, found.found], [
    "ok",
    "1 HTTP/3 listener, not interrupted by a handoff; only one epoch can drain, and it runs for 45s",
  ]);
  const camel = {
    staticResources: {
      listeners: [{ address: { socketAddress: { protocol: "UDP", address: "::1", portValue: 53 } } }],
    },
  };
  assert.match((await checkBootstrapAndGetFindingLookup(camel))("udp").found, /::1:53/);
  const lds = (await checkBootstrapAndGetFindingLookup({
    dynamic_resources: { lds_config: { ads: {}, initial_fetch_timeout: "0s" } },
  }))(
    "udp",
  );
  assert.match(lds.found, /listeners from a control plane were not checked/);
});

Deno.test("doctor warns if initial_fetch_timeout lets a successor go LIVE without its xDS configuration", async () => {
  const source = { ads: {}, resource_api_version: "V3" };
  const makeAdsBootstrap = (more: Record<string, unknown>) => ({
    dynamic_resources: {
      ads_config: { api_type: "GRPC" },
      cds_config: { ...source, ...more },
      lds_config: { ...source, ...more },
    },
  });
  const byDefault = (await checkBootstrapAndGetFindingLookup(makeAdsBootstrap({})))("control_plane");
  assert.equal(byDefault.verdict, "warn");
  assert.match(byDefault.found, /initial_fetch_timeout of cds_config, lds_config is 15s \(default\)/);
  assert.match(byDefault.found, /after 30s a successor becomes LIVE without/);
  const shortTimeout =
    (await checkBootstrapAndGetFindingLookup(makeAdsBootstrap({}), "x/1.40.0/y", { live_timeout: "20s" }))(
      "control_plane",
    );
  assert.deepEqual([shortTimeout.verdict, /live_timeout 20s expires first/.test(shortTimeout.found)], [
    "ok",
    true,
  ]);
  assert.match(byDefault.todo ?? "", /initial_fetch_timeout: 0s/);
  assert.match(
    (await checkBootstrapAndGetFindingLookup(makeAdsBootstrap({ initial_fetch_timeout: "5s" })))("control_plane").found,
    /is 5s/,
  );
  assert.equal(
    (await checkBootstrapAndGetFindingLookup(makeAdsBootstrap({ initial_fetch_timeout: "0s" })))("control_plane")
      .verdict,
    "ok",
  );
  assert.equal(
    (await checkBootstrapAndGetFindingLookup(makeAdsBootstrap({ initialFetchTimeout: "0s" })))("control_plane").verdict,
    "ok",
  );
  assert.equal(
    (await checkBootstrapAndGetFindingLookup({}))("control_plane").found,
    "the bootstrap uses no control plane",
  );
  const files = { dynamic_resources: { cds_config: { path_config_source: { path: "/x" } } } };
  assert.equal(
    (await checkBootstrapAndGetFindingLookup(files))("control_plane").found,
    "the bootstrap uses no control plane",
  );
});

Deno.test("doctor includes --config-yaml and reports unknown for an unreadable bootstrap", async () => {
  const more = { envoy_args: ["--config-yaml", JSON.stringify(plainUdpBootstrap)] };
  assert.equal((await checkBootstrapAndGetFindingLookup({}, "x/1.39.3/y", more))("udp").verdict, "fail");
  await using host = createFakeMachine();
  const findings = await checkUdpListenersAndFetchTimeouts(
    host.running({}, { envoy_config: host.dir.at("absent.yaml") }),
  );
  assert.deepEqual(findings.map(({ verdict }) => verdict), ["unknown", "unknown"]);
});

Deno.test("doctor reads every form of a duration that Envoy accepts", async () => {
  const check = async (initial_fetch_timeout: unknown) =>
    (await checkBootstrapAndGetFindingLookup({
      dynamic_resources: { lds_config: { ads: {}, initial_fetch_timeout } },
    }))(
      "control_plane",
    );
  for (const zero of ["0s", "-0s", "0.000s", {}, { seconds: 0 }, { seconds: "0", nanos: 0 }]) {
    assert.match((await check(zero)).found, /only after the control plane has sent/, JSON.stringify(zero));
  }
  assert.equal((await check({ seconds: "2", nanos: 500_000_000 })).found, (await check("2.5s")).found);
  assert.match((await check(null)).found, /15s \(default\)/);
});

async function checkStreams(version: string, drain_time: string, layers: readonly unknown[] = [], more = {}) {
  await using host = createFakeMachine();
  const bootstrap = { layered_runtime: { layers: layers.map((static_layer) => ({ name: "x", static_layer })) } };
  const envoy_config = host.dir.write("envoy.json", JSON.stringify(bootstrap));
  const service = host.running({}, { envoy_config, envoy_path: host.dir.at("absent"), drain_time, ...more });
  const identity = { ...service.serving!.identity!, version: `x/${version}/y` };
  return (await checkStreamsSurviveDrain({ ...service, serving: { ...service.serving!, identity } })).verdict;
}

Deno.test("doctor warns of a drain_time above 15 s with Envoy 1.40 or later", async () => {
  assert.equal(await checkStreams("1.40.0", "16s"), "warn");
  assert.equal(await checkStreams("1.41.0-dev", "30s"), "warn");
  assert.equal(await checkStreams("1.40.0", "15s"), "ok");
  assert.equal(await checkStreams("1.39.3", "30s"), "ok");
});

Deno.test("doctor accepts a long drain_time if the last runtime layer with the flag turns it off", async () => {
  const flag = "envoy.reloadable_features.use_connection_event_drain";
  const nested = { envoy: { reloadable_features: { use_connection_event_drain: "false" } } };
  assert.equal(await checkStreams("1.40.0", "30s", [{ [flag]: false }, {}]), "ok");
  assert.equal(await checkStreams("1.40.0", "30s", [nested]), "ok");
  assert.equal(await checkStreams("1.40.0", "30s", [nested, { [flag]: true }]), "warn");
  const envoy_args = ["--config-yaml", `layeredRuntime: {layers: [{name: y, staticLayer: {${flag}: false}}]}`];
  assert.equal(await checkStreams("1.40.0", "30s", [], { envoy_args }), "ok");
});
