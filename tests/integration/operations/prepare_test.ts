/**
 * Tests the advice in docs/guides/prepare.md, and the warnings that lead to it.
 *
 * @module
 */
import assert from "node:assert/strict";
import { spawnSync } from "node:child_process";
import { makeAuthority } from "../../support/certificates.ts";
import { envoyPath } from "../../support/envoy/envoys.ts";
import type { Json } from "../../support/envoy/listeners.ts";
import { runEpochd } from "../../support/epochd.ts";
import { freePort } from "../../support/ports.ts";
import { fetchOnce } from "../../support/traffic/http_client.ts";
import { startUpstream } from "../../support/traffic/upstream.ts";
import { until } from "../../support/until.ts";
import { assertServes, run, SHORT_DRAIN } from "../desired/helpers.ts";
import { createFixture, findEvents } from "../fixture.ts";

Deno.test("validate, doctor and the log name the clusters whose health checks pause after a handoff", async () => {
  await using fixture = createFixture();
  const port = freePort();
  const buildCluster = (name: string, fields: Json) => {
    const endpoint = { address: { socket_address: { address: "127.0.0.1", port_value: port } } };
    const check = { timeout: "30s", interval: "0.5s", healthy_threshold: 1, unhealthy_threshold: 1, ...fields };
    const load_assignment = { cluster_name: name, endpoints: [{ lb_endpoints: [{ endpoint }] }] };
    return { name, load_assignment, health_checks: [{ ...check, tcp_health_check: {} }] };
  };
  const fromFile = buildCluster("file", { noTrafficInterval: "0.5s", noTrafficHealthyInterval: "600s" });
  const resources = [{ "@type": "type.googleapis.com/envoy.config.cluster.v3.Cluster", ...fromFile }];
  const path = fixture.directory.write("cds.json", JSON.stringify({ resources }));
  fixture.editBootstrap({
    change: (it) => {
      it.static_resources.clusters.push(
        buildCluster("plain", {}),
        buildCluster("fixed", { no_traffic_interval: "0.5s" }),
      );
      it.dynamic_resources = { cds_config: { path_config_source: { path } } };
    },
  });
  const fix =
    /set `no_traffic_interval: 0.5s` .* cluster plain; set `no_traffic_healthy_interval: 0.5s` .* cluster file$/m;
  const validated = await runEpochd(["validate", "--envoy-path", envoyPath(), "--envoy-config", fixture.bootstrapPath]);
  assert.equal(validated.code, 0);
  assert.match(validated.stderr, fix);
  {
    await using _ = startUpstream(port);
    await run(await fixture.start(SHORT_DRAIN), "restart");
  }
  const epochd = fixture.started[0]!;
  await until("only the cluster without a warning has noticed that its host is down", async () => {
    const { body } = await fetchOnce(fixture.admin, { path: "/clusters" });
    return body.match(/^\w+(?=::.*failed_active_hc)/gm)?.join() === "fixed";
  });
  assert.deepEqual(findEvents(epochd, "health_checks_pause").map((event) => fix.test(String(event.fix))), [true]);
  // Now only Envoy knows the cluster, like one from a control plane.
  Deno.removeSync(path);
  assert.match((await epochd.command("doctor")).stdout, fix);
});

Deno.test("a TLS session resumes after a handoff only with session_ticket_keys", async () => {
  await using fixture = createFixture();
  const [{ directory }, port] = [fixture, freePort()];
  const { certPath: certificatePath, keyPath: privateKeyPath } = makeAuthority(directory);
  const connect = (flag: string) =>
    spawnSync("openssl", ["s_client", "-tls1_2", "-connect", `127.0.0.1:${port}`, flag, directory.at("session")], {
      stdio: ["ignore", "pipe", "ignore"],
    }).stdout.toString().match(/^(New|Reused), TLS/m)?.[1];
  const epochd = await fixture.start({ ...SHORT_DRAIN, extraArguments: ["--no-watch-config"] });
  const keys = [{ filename: directory.write("ticket.key", "k".repeat(80)) }];
  for (const [fields, expected] of [[{}, "New"], [{ session_ticket_keys: { keys } }, "Reused"]] as const) {
    const change = ({ static_resources: { listeners } }: Json) =>
      Object.assign(listeners[1].filter_chains[0].transport_socket.typed_config, fields);
    fixture.editBootstrap({ tls: { port, certificatePath, privateKeyPath }, change });
    const results = [];
    for (const flag of ["-sess_out", "-sess_in"]) {
      await run(epochd, "restart");
      await assertServes(fixture, epochd, "first");
      results.push(connect(flag));
    }
    assert.deepEqual(results, ["New", expected]);
  }
});
