/**
 * File-based xDS resources that become invalid. The serving Envoy keeps its old copy, but a new epoch would start
 * without the resource, so the restart must be refused.
 *
 * @module
 */

import assert from "node:assert/strict";
import { stringify } from "yaml";
import { hasOpenssl, makeAuthority, makeCertificate } from "../../../support/certificates.ts";
import type { Json } from "../../../support/envoy/listeners.ts";
import { freePort } from "../../../support/ports.ts";
import { type TempDir, tempDir } from "../../../support/tempdir.ts";
import { until } from "../../../support/until.ts";
import type { ScenarioFixture } from "../support/fixture.ts";
import type { Scenario } from "../support/scenario.ts";

const API = "type.googleapis.com/envoy.extensions";

function renderLdsFile(port: number, type: string): string {
  const listener: Json = {
    "@type": "type.googleapis.com/envoy.config.listener.v3.Listener",
    name: "echo",
    address: { socket_address: { address: "127.0.0.1", port_value: port } },
    filter_chains: [{
      filters: [{ name: "echo", typed_config: { "@type": `${API}.filters.network.echo.v3.${type}` } }],
    }],
  };
  return stringify({ resources: [listener] });
}

/** Replaces a file atomically with a rename. */
function replaceAtomically(directory: TempDir, name: string, text: string): void {
  Deno.renameSync(directory.write(`${name}.new`, text), directory.at(name));
}

async function isEchoing(port: number): Promise<boolean> {
  try {
    using connection = await Deno.connect({ hostname: "127.0.0.1", port });
    await connection.write(new TextEncoder().encode("x"));
    return (await connection.read(new Uint8Array(1))) === 1;
  } catch {
    return false;
  }
}

async function assertRestartRefused(fixture: ScenarioFixture, epoch: number, stderrPattern: RegExp): Promise<void> {
  const since = fixture.getLogPosition();
  const { code, stderr } = await fixture.epochd.command("restart", "--wait=live");
  assert.equal(code, 1);
  assert.match(stderr, stderrPattern);
  assert.equal(fixture.countEvents("epoch_spawned", since), 0);
  const { refused } = await fixture.assertHealthy(epoch);
  assert.equal(refused[0]?.refusal.name, "resource_invalid");
}

export const scenarios: readonly Scenario[] = [{
  name: "an invalid LDS file blocks a restart unless --force is given",
  async run(context) {
    const [port, directory] = [freePort(), context.use(tempDir())];
    replaceAtomically(directory, "lds.yaml", renderLdsFile(port, "Echo"));
    const lds_config = { path_config_source: { path: directory.at("lds.yaml") }, resource_api_version: "V3" };
    const fixture = await context.startServing({
      directory,
      bootstrap: { change: (it) => it.dynamic_resources = { lds_config } },
    });
    assert.equal(await isEchoing(port), true);
    const live = await fixture.sighupAndWait();
    assert.equal(live.to, 1);
    await fixture.waitForHandoffDone(live);
    assert.equal(await isEchoing(port), true);
    replaceAtomically(directory, "lds.yaml", renderLdsFile(port, "Eco"));
    await until(
      "Envoy has logged the invalid file",
      () => fixture.epochd.log.envoyLines.some((line) => /Filesystem config update (rejected|failure)/.test(line)),
    );
    await assertRestartRefused(fixture, 1, /resource_invalid\): validate \S+lds\.yaml: .*v3\.Eco/);
    assert.equal(await isEchoing(port), true);
    const since = fixture.getLogPosition();
    const forced = await fixture.epochd.command("restart", "--force", "--wait=live");
    assert.equal(forced.code, 0, forced.stderr);
    await until("the forced restart has lost the listener", async () => !await isEchoing(port));
    replaceAtomically(directory, "lds.yaml", renderLdsFile(port, "Echo"));
    await until("Envoy has loaded the corrected file", () => isEchoing(port));
    await fixture.waitForEvent("handoff_done", undefined, since);
    assert.equal((await fixture.sighupAndWait()).to, 3);
    return "refused in preflight; the listener kept working";
  },
}, {
  name: "an SDS certificate file that does not match its key blocks a restart",
  skipReason: hasOpenssl ? undefined : "openssl is missing",
  async run(context) {
    const [port, directory] = [freePort(), context.use(tempDir())];
    makeAuthority(directory);
    const [one, other] = [makeCertificate(directory, "one"), makeCertificate(directory, "other")];
    const copy = (from: string, name: string) => replaceAtomically(directory, name, Deno.readTextFileSync(from));
    copy(one.certPath, "tls.crt");
    copy(one.keyPath, "tls.key");
    const secret = {
      "@type": "type.googleapis.com/envoy.extensions.transport_sockets.tls.v3.Secret",
      name: "server_cert",
      tls_certificate: {
        certificate_chain: { filename: directory.at("tls.crt") },
        private_key: { filename: directory.at("tls.key") },
        watched_directory: { path: directory.path },
      },
    };
    const sdsPath = directory.write("sds.yaml", stringify({ resources: [secret] }));
    const fixture = await context.startServing({ directory, bootstrap: { tlsSecret: { port, sdsPath } } });
    assert.equal(await canHandshake(port), true);
    const live = await fixture.sighupAndWait();
    assert.equal(live.to, 1);
    await fixture.waitForHandoffDone(live);
    copy(other.certPath, "tls.crt");
    await assertRestartRefused(fixture, 1, /resource_invalid\): validate \S+sds\.yaml: .*key/i);
    assert.equal(await canHandshake(port), true);
    copy(other.keyPath, "tls.key");
    assert.equal((await fixture.sighupAndWait()).to, 2);
    assert.equal(await canHandshake(port), true);
    return "refused in preflight; TLS kept working";
  },
}, {
  name: "an invalid RDS file blocks a restart",
  async run(context) {
    const directory = context.use(tempDir());
    const renderRdsFile = (action: Json) =>
      stringify({
        resources: [{
          "@type": "type.googleapis.com/envoy.config.route.v3.RouteConfiguration",
          name: "main",
          virtual_hosts: [{ name: "all", domains: ["*"], routes: [{ match: { prefix: "/" }, ...action }] }],
        }],
      });
    replaceAtomically(directory, "rds.yaml", renderRdsFile({ route: { cluster: "upstream" } }));
    const fixture = await context.startServing({
      directory,
      bootstrap: {
        change: (it) => {
          const http = it.static_resources.listeners[0].filter_chains[0].filters[0].typed_config;
          delete http.route_config;
          http.rds = {
            route_config_name: "main",
            config_source: { path_config_source: { path: directory.at("rds.yaml") }, resource_api_version: "V3" },
          };
        },
      },
    });
    replaceAtomically(directory, "rds.yaml", renderRdsFile({ route: { cluster: "upstream", timeout: "soon" } }));
    await assertRestartRefused(fixture, 0, /resource_invalid\): validate \S+rds\.yaml: .*(timeout|soon)/);
    replaceAtomically(directory, "rds.yaml", "nope: [");
    await assertRestartRefused(fixture, 0, /resource_invalid\): read \S+rds\.yaml: /);
    replaceAtomically(directory, "rds.yaml", renderRdsFile({ route: { cluster: "upstream" } }));
    assert.equal((await fixture.sighupAndWait()).to, 1);
    return "refused in preflight; requests kept working";
  },
}];

async function canHandshake(port: number): Promise<boolean> {
  const { success } = await new Deno.Command("openssl", {
    args: ["s_client", "-connect", `127.0.0.1:${port}`],
    stdin: "null",
    stdout: "null",
    stderr: "null",
  }).output();
  return success;
}
