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
import type { Scene } from "../support/scene.ts";
import type { Scenario } from "../support/scenario.ts";

const API = "type.googleapis.com/envoy.extensions";

function listenerFile(port: number, type: string): string {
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
function replace(directory: TempDir, name: string, text: string): void {
  Deno.renameSync(directory.write(`${name}.new`, text), directory.at(name));
}

async function echoes(port: number): Promise<boolean> {
  try {
    using connection = await Deno.connect({ hostname: "127.0.0.1", port });
    await connection.write(new TextEncoder().encode("x"));
    return (await connection.read(new Uint8Array(1))) === 1;
  } catch {
    return false;
  }
}

/** Waits until an Envoy stat that matches the regular expression `stat` is nonzero. */
async function seen(scene: Scene, stat: string): Promise<void> {
  await until(`${stat} is not 0`, async () => {
    const text = await (await fetch(`http://127.0.0.1:${scene.adminPort}/stats?filter=${encodeURIComponent(stat)}`))
      .text();
    return /: [1-9]/.test(text);
  });
}

async function refuses(scene: Scene, epoch: number, says: RegExp): Promise<void> {
  const since = scene.mark();
  const { code, stderr } = await scene.epochd.command("restart", "--wait=live");
  assert.equal(code, 1);
  assert.match(stderr, says);
  assert.equal(scene.count("epoch_spawned", since), 0);
  const { refused } = await scene.unharmed(epoch);
  assert.equal(refused[0]?.refusal.name, "resource_invalid");
}

export const scenarios: readonly Scenario[] = [{
  name: "an invalid LDS file blocks a restart unless --force is given",
  async run(stage) {
    const [port, directory] = [freePort(), stage.use(tempDir())];
    replace(directory, "lds.yaml", listenerFile(port, "Echo"));
    const lds_config = { path_config_source: { path: directory.at("lds.yaml") }, resource_api_version: "V3" };
    const scene = await stage.serve({
      directory,
      bootstrap: { change: (it) => it.dynamic_resources = { lds_config } },
    });
    assert.equal(await echoes(port), true);
    const live = await scene.hup();
    assert.equal(live.to, 1);
    await scene.done(live);
    assert.equal(await echoes(port), true);
    replace(directory, "lds.yaml", listenerFile(port, "Eco"));
    await seen(scene, "lds.update_(rejected|failure)");
    await refuses(scene, 1, /resource_invalid\): validate \S+lds\.yaml: .*v3\.Eco/);
    assert.equal(await echoes(port), true);
    const since = scene.mark();
    const forced = await scene.epochd.command("restart", "--force", "--wait=live");
    assert.equal(forced.code, 0, forced.stderr);
    assert.equal(await echoes(port), false, "the forced restart must lose the listener");
    replace(directory, "lds.yaml", listenerFile(port, "Echo"));
    await until("Envoy has loaded the corrected file", () => echoes(port));
    await scene.event("handoff_done", undefined, since);
    assert.equal((await scene.hup()).to, 3);
    return "refused in preflight; the listener kept working";
  },
}, {
  name: "an SDS certificate file that does not match its key blocks a restart",
  skipReason: hasOpenssl ? undefined : "openssl is missing",
  async run(stage) {
    const [port, directory] = [freePort(), stage.use(tempDir())];
    makeAuthority(directory);
    const [one, other] = [makeCertificate(directory, "one"), makeCertificate(directory, "other")];
    const copy = (from: string, name: string) => replace(directory, name, Deno.readTextFileSync(from));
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
    const scene = await stage.serve({ directory, bootstrap: { tlsSecret: { port, sdsPath } } });
    assert.equal(await handshakes(port), true);
    const live = await scene.hup();
    assert.equal(live.to, 1);
    await scene.done(live);
    copy(other.certPath, "tls.crt");
    await refuses(scene, 1, /resource_invalid\): validate \S+sds\.yaml: .*key/i);
    assert.equal(await handshakes(port), true);
    copy(other.keyPath, "tls.key");
    assert.equal((await scene.hup()).to, 2);
    assert.equal(await handshakes(port), true);
    return "refused in preflight; TLS kept working";
  },
}, {
  name: "an invalid RDS file blocks a restart",
  async run(stage) {
    const directory = stage.use(tempDir());
    const routes = (action: Json) =>
      stringify({
        resources: [{
          "@type": "type.googleapis.com/envoy.config.route.v3.RouteConfiguration",
          name: "main",
          virtual_hosts: [{ name: "all", domains: ["*"], routes: [{ match: { prefix: "/" }, ...action }] }],
        }],
      });
    replace(directory, "rds.yaml", routes({ route: { cluster: "upstream" } }));
    const scene = await stage.serve({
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
    replace(directory, "rds.yaml", routes({ route: { cluster: "upstream", timeout: "soon" } }));
    await refuses(scene, 0, /resource_invalid\): validate \S+rds\.yaml: .*(timeout|soon)/);
    replace(directory, "rds.yaml", "nope: [");
    await refuses(scene, 0, /resource_invalid\): read \S+rds\.yaml: /);
    replace(directory, "rds.yaml", routes({ route: { cluster: "upstream" } }));
    assert.equal((await scene.hup()).to, 1);
    return "refused in preflight; requests kept working";
  },
}];

async function handshakes(port: number): Promise<boolean> {
  const { success } = await new Deno.Command("openssl", {
    args: ["s_client", "-connect", `127.0.0.1:${port}`],
    stdin: "null",
    stdout: "null",
    stderr: "null",
  }).output();
  return success;
}
