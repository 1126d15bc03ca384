/**
 * Checks the chart's manifests, including its hooks, with the strict validation of a real API server.
 *
 * @module
 */
import assert from "node:assert/strict";
import { globSync } from "node:fs";
import { basename, join } from "node:path";
import { ApiServer } from "../operator/api_server.ts";
import { hasOpenssl } from "../support/certificates.ts";
import { chartDir, helmSkipReason, renderChart } from "./helm.ts";

const skipReason = helmSkipReason ?? (hasOpenssl ? undefined : "openssl is missing");

Deno.test({
  name: `the API server accepts the manifests without a warning${skipReason ? ` (${skipReason})` : ""}`,
  ignore: skipReason !== undefined,
  async fn(t) {
    await using api = await ApiServer.start();
    const kubectl = (args: readonly string[], input?: string) =>
      api.kubectl(api.directory.at("admin.conf"), args, input);
    await kubectl(["create", "namespace", "gateways"]);
    await kubectl(["create", "-f", join(chartDir, "crds")]);
    await kubectl(["wait", "--for=condition=Established", "crd/envoyfleets.epochd.dev"]);
    const validate = async (...flags: string[]) => {
      const { code, stdout, stderr } = await renderChart("--no-hooks=false", ...flags);
      assert.equal(code, 0, stderr);
      // This API server lacks the Prometheus Operator's CRDs.
      const manifests = stdout.split(/^---\n/m).filter((text) => !text.includes("apiVersion: monitoring.coreos.com"));
      return (await kubectl(["create", "--dry-run=server", "--validate=strict", "-f", "-"], manifests.join("---\n")))
        .stderr;
    };
    assert.match(await validate("--set=dnsConfig.typo=1"), /unknown field/);
    for (const values of globSync(join(import.meta.dirname!, "values/*.yaml")).sort()) {
      await t.step(basename(values), async () => assert.equal(await validate("--values", values), ""));
    }
  },
});
