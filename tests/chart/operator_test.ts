/**
 * Tests the values that the chart derives from `operator.enabled`.
 *
 * @module
 */
import assert from "node:assert/strict";
import { parseAllDocuments } from "yaml";
import { helmSkipReason, renderChart } from "./helm.ts";

const SECRET = "edge-epochd-credentials";
const OWN_TLS = "metrics.tls.secretName=tls,operator.api.serverName=a.example";
const OWN_KEYS = "metrics.keys.secretName=keys,operator.api.key.secretName=key";

function chartTest(name: string, fn: () => Promise<void>): void {
  const ignore = helmSkipReason !== undefined;
  Deno.test({ name: ignore ? `${name} (${helmSkipReason})` : name, ignore, fn });
}

async function renderFleet(...set: string[]): Promise<string> {
  const { code, stdout, stderr } = await renderChart("--set", ["operator.enabled=true", ...set].join());
  assert.equal(code, 0, stderr);
  return stdout;
}

// deno-lint-ignore no-explicit-any
function findManifest(text: string, kind: string, name = "edge-epochd"): any {
  return parseAllDocuments(text).map((document) => document.toJS())
    .find((object) => object?.kind === kind && object.metadata.name === name);
}

chartTest("derived values render the same as explicit ones in every template", async () => {
  const more = "networkPolicy.enabled=true,metrics.podMonitor.enabled=true,metrics.prometheusRule.enabled=true";
  assert.equal(await renderFleet(more), await renderFleet(more, "hotRestart.slots=true,metrics.enabled=true"));
});

chartTest("the operator does not turn slots on where they cannot roll an image or are turned off", async () => {
  assert.match(await renderFleet(), /- --slot\n/);
  for (const set of ["hotRestart.slots=false", "hostNetwork=true", "kind=Deployment"]) {
    assert.doesNotMatch(await renderFleet(set), /- --slot\n/, set);
  }
});

chartTest("the Envoy pods do not mount the operator's key", async () => {
  const { volumes } = findManifest(await renderFleet(), "DaemonSet").spec.template.spec;
  // deno-lint-ignore no-explicit-any
  const keys = volumes.flatMap(({ secret }: any) => secret?.items ?? []).map(({ key }: { key: string }) => key);
  assert.deepEqual(keys, ["tls.crt", "tls.key", "keys"]);
});

chartTest("the operator has access to a Secret only if it generates credentials", async () => {
  for (const [set, isGenerated] of [[OWN_TLS, true], [OWN_KEYS, true], [`${OWN_TLS},${OWN_KEYS}`, false]] as const) {
    const text = await renderFleet(set);
    const { rules } = findManifest(text, "Role", "edge-epochd-operator");
    assert.deepEqual(
      rules.filter(({ resources }: { resources: string[] }) => resources.includes("secrets")),
      isGenerated
        ? [{ apiGroups: [""], resources: ["secrets"], resourceNames: [SECRET], verbs: ["get", "create", "patch"] }]
        : [],
    );
  }
});

chartTest("the PodMonitor uses the generated credentials", async () => {
  const { spec } = findManifest(await renderFleet("metrics.podMonitor.enabled=true"), "PodMonitor");
  const [{ authorization, tlsConfig }] = spec.podMetricsEndpoints;
  assert.deepEqual(authorization.credentials, { name: SECRET, key: "key" });
  assert.deepEqual(tlsConfig, {
    serverName: "edge-epochd.gateways.svc",
    ca: { secret: { name: SECRET, key: "ca.crt" } },
  });
});

chartTest("the NetworkPolicy lets the operator reach both slots", async () => {
  const text = await renderFleet("networkPolicy.enabled=true");
  const matchLabels = findManifest(text, "Deployment", "edge-epochd-operator").spec.template.metadata.labels;
  assert.deepEqual(findManifest(text, "NetworkPolicy").spec.ingress, [
    { from: [{ podSelector: { matchLabels } }], ports: [{ port: 9902 }, { port: 9903 }] },
  ]);
});
