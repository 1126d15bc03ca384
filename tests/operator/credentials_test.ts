/**
 * Tests the generated credentials and the admission policies of the chart against a real API server.
 *
 * @module
 */
import assert from "node:assert/strict";
import { KubeConfig } from "@kubernetes/client-node";
import { parseAllDocuments } from "yaml";
import { GeneratedCredentials } from "../../lib/operator/credentials.ts";
import { Kubernetes } from "../../lib/operator/kubernetes.ts";
import { renderChart } from "../chart/helm.ts";
import { installKubernetesOrSkipReason } from "../cluster/support/binaries.ts";
import { hasOpenssl, makeCertificate } from "../support/certificates.ts";
import { until } from "../support/until.ts";
import { ApiServer } from "./api_server.ts";

const skipReason = await installKubernetesOrSkipReason() ?? (hasOpenssl ? undefined : "openssl is missing");
const SECRET = "edge-epochd-credentials";
const CORE = "/api/v1/namespaces/edge";

Deno.test({
  name: `the operator can create its Secret, but not change it${skipReason === undefined ? "" : ` (${skipReason})`}`,
  ignore: skipReason !== undefined,
  // The operator's Kubernetes client keeps its HTTP client open.
  sanitizeResources: false,
  async fn(t) {
    await using api = await ApiServer.start();
    const { stdout } = await renderChart("--namespace", "edge", "--set", "operator.enabled=true");
    const objects = parseAllDocuments(stdout).map((document) => document.toJS())
      .filter((object) => /^(ServiceAccount|ConfigMap|Role|Validating)/.test(object?.kind));
    await api.request("POST", "/api/v1/namespaces", { metadata: { name: "edge" } });
    const manifests = objects.map((object) => JSON.stringify(object)).join("\n");
    const applied = await api.kubectl(api.directory.at("admin.conf"), ["apply", "-f", "-"], manifests);
    assert.equal(applied.code, 0, applied.stderr);
    const subject = "/CN=system:serviceaccount:edge:edge-epochd-operator";
    const account = makeCertificate(api.directory, "operator", { subject });
    const patch = (path: string, body: object) => api.dryRun(account, "PATCH", `${CORE}/${path}`, body);

    await t.step("it can create only its own objects, with nothing but data, and access no other Secret", async () => {
      const apply = async (kind: string, name: string, fields: object = {}, metadata: object = {}) => {
        const args = ["apply", "--server-side", "--dry-run=server", "--validate=false", "-f", "-"];
        const object = { apiVersion: "v1", kind, metadata: { name, ...metadata }, ...fields };
        return (await api.kubectl(api.writeKubeconfig("operator"), args, JSON.stringify(object))).stderr;
      };
      for (const [kind, name] of [["Secret", SECRET], ["ConfigMap", "edge-epochd-approved"]] as const) {
        await until(
          "the policy is in force",
          async () => /nothing but data/.test(await apply(kind, name, { immutable: true })),
        );
        assert.equal(await apply(kind, name), "");
        assert.match(await apply(kind, name, {}, { finalizers: ["example.test/a"] }), /nothing but data/);
        assert.match(await apply(kind, "other"), /forbidden/);
      }
      const annotations = { "kubernetes.io/service-account.name": "admin" };
      const type = "kubernetes.io/service-account-token";
      assert.match(await apply("Secret", SECRET, { type }, { annotations }), /nothing but data/);
      const data = { "envoy.yaml": "of an attacker" };
      assert.match(await apply("ConfigMap", "edge-epochd-approved", { data }), /a copy of the bootstrap/);
      for (const path of ["secrets", "secrets/other"]) {
        assert.match(await api.dryRun(account, "GET", `${CORE}/${path}`), /forbidden/i, path);
      }
    });

    await t.step("of several replicas, one generates the credentials and all use them", async () => {
      const config = new KubeConfig();
      config.loadFromFile(api.writeKubeconfig("operator"));
      const kubernetes = new Kubernetes(config, "edge", "edge-epochd-operator");
      const events: string[] = [];
      const replicas = [1, 2, 3].map(() =>
        new GeneratedCredentials(kubernetes, SECRET, "edge.example", (fact) => events.push(JSON.stringify(fact)))
      );
      await Promise.all(replicas.map((replica) => replica.refresh()));
      assert.deepEqual(events, [JSON.stringify({ kind: "credentials_generated", secret: SECRET })]);
      const data = await kubernetes.readSecret(SECRET);
      for (const { current } of replicas) assert.deepEqual([current?.ca, current?.key], [data["ca.crt"], data.key]);
    });

    await t.step("it cannot replace or remove them", async () => {
      for (const change of [{ stringData: { keys: "other" } }, { data: null }]) {
        assert.match(await patch(`secrets/${SECRET}`, change), /while it is empty/);
      }
    });

    await t.step("a missing bootstrap ConfigMap does not block updates of other ConfigMaps", async () => {
      await api.request("POST", `${CORE}/configmaps`, { metadata: { name: "edge-epochd-approved" } });
      await api.request("DELETE", `${CORE}/configmaps/edge-epochd-bootstrap`);
      const change = { data: { a: "b" } };
      await until("the policy lacks its parameter", async () => {
        return /no params found/.test(await patch("configmaps/edge-epochd-approved", change));
      });
      await api.request("PATCH", `${CORE}/configmaps/edge-epochd-settings`, change, "application/merge-patch+json");
    });
  },
});
