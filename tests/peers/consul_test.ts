/**
 * Runs the drop-in under a real `consul connect envoy`.
 *
 * micromamba installs Consul 1.7.3, conda-forge's build. Its own bootstrap uses Envoy's removed v2 API, so the test
 * registers a template for it, and Envoy does not use Consul's xDS server. The command line and the FIFO are Consul's.
 *
 * @module
 */
import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { existsSync } from "node:fs";
import { parse } from "yaml";
import { findExecutable } from "../../lib/config/rules/paths.ts";
import { compile, distDir } from "../../tools/compile.ts";
import { toolsDir } from "../../tools/toolchain.ts";
import { assertNoFailures, createFixture } from "../integration/fixture.ts";
import { adminRequest } from "../support/envoy/admin.ts";
import { startWithEnvoyCommandLine } from "../support/envoy/as_envoy.ts";
import { freeBaseId } from "../support/envoy/base_ids.ts";
import { LoggedProcess } from "../support/logged_process.ts";
import { freePorts } from "../support/ports.ts";
import { fetchOnce } from "../support/traffic/http_client.ts";
import { until, within } from "../support/until.ts";

const PACKAGE = "consul=1.7.3=h375a9b1_0";
const INSTALL_DIR = `${toolsDir}/consul-1.7.3`;
const CONSUL = `${INSTALL_DIR}/bin/consul`;

/** Runs the drop-in without --max-obj-name-len, which this Consul passes and Envoy has removed. */
const WRAPPER = `#!/bin/bash
args=()
while (($#)); do if [[ $1 = --max-obj-name-len ]]; then shift; else args+=("$1"); fi; shift; done
exec '${distDir}/epochd' envoy "\${args[@]}"
`;

/** Installs Consul from conda-forge into .tools if it is missing. Returns the reason to skip the test, or undefined. */
function installConsulOrSkipReason(): string | undefined {
  if (Deno.build.arch !== "x86_64") return "conda-forge has no Consul for this processor";
  if (existsSync(CONSUL)) return undefined;
  if (findExecutable("micromamba", Deno.env.get("PATH") ?? "") === undefined) return "micromamba is missing";
  const channel = ["--override-channels", "--channel", "conda-forge"];
  execFileSync(
    "micromamba",
    ["create", "--yes", "--quiet", "--no-deps", "--prefix", INSTALL_DIR, ...channel, PACKAGE],
    {
      env: { ...Deno.env.toObject(), MAMBA_ROOT_PREFIX: `${toolsDir}/cache/mamba` },
      timeout: 300_000,
    },
  );
  return undefined;
}

const skipReason = installConsulOrSkipReason();

Deno.test({
  name: `the drop-in runs under consul connect envoy${skipReason === undefined ? "" : ` (${skipReason})`}`,
  ignore: skipReason !== undefined,
  async fn(test) {
    await compile();
    await using fixture = createFixture({ bootstrap: { generation: "TOKEN" } });
    const [http, grpc, serf_lan, server] = freePorts(4) as [number, number, number, number];
    const template = JSON.stringify(parse(Deno.readTextFileSync(fixture.bootstrapPath))).replaceAll(
      "TOKEN",
      "{{.Token}}",
    );
    const config = fixture.directory.write(
      "consul.json",
      JSON.stringify({
        ports: { http, grpc, serf_lan, server, serf_wan: -1, dns: -1 },
        disable_update_check: true,
        service: {
          name: "web-proxy",
          kind: "connect-proxy",
          port: fixture.listener.port,
          proxy: { destination_service_name: "web", config: { envoy_bootstrap_json_tpl: template } },
        },
      }),
    );
    const wrapper = fixture.directory.write("envoy", WRAPPER);
    Deno.chmodSync(wrapper, 0o755);
    const agent = new LoggedProcess([CONSUL, "agent", "-dev", "-config-file", config], { name: "consul" });
    await using stack = new AsyncDisposableStack();
    stack.defer(async () => (agent.signal("SIGKILL"), void await agent.exit));
    const path = "/v1/agent/service/web-proxy";
    await until("Consul knows the proxy", async () => (await fetchOnce({ port: http }, { path })).status === 200);

    const cases = [
      { name: "by default Envoy runs alone", isSupervised: false, args: [], environment: {} },
      { name: "with EPOCHD_BASE_ID", isSupervised: true, args: [], environment: { EPOCHD_BASE_ID: "auto" } },
      {
        name: "with a hot restart flag",
        isSupervised: true,
        args: ["--", "--base-id", String(freeBaseId()), "--restart-epoch", "0"],
        environment: {},
      },
    ] as const;
    for (const { name, isSupervised, args, environment } of cases) {
      await test.step(name, async () => {
        await using proxy = startWithEnvoyCommandLine({
          program: [CONSUL, "connect", "envoy", "-proxy-id", "web-proxy", "-envoy-binary", wrapper],
          args: ["-http-addr", `127.0.0.1:${http}`, "-token", "secret-token", ...args],
          environment: { EPOCHD_DRAIN_TIME: "1s", EPOCHD_PARENT_SHUTDOWN_TIME: "2s", ...environment },
        });
        await proxy.untilServing(fixture.listener);
        if (isSupervised) {
          await proxy.log.waitFor("epoch_live");
          const traffic = fixture.startTraffic();
          proxy.signal("SIGHUP");
          await proxy.log.waitFor("handoff_done");
          assertNoFailures(await traffic.stop());
        }
        const { headers } = await fetchOnce(fixture.listener, { path: "/direct" });
        assert.equal(headers.get("x-generation"), "secret-token");
        await adminRequest(fixture.admin, "/quitquitquit", "POST").catch(() => {});
        assert.equal((await within("the proxy's exit", proxy.exit)).code, 0, proxy.log.tail());
      });
    }
  },
});
