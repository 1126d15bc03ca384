/**
 * Applies the Kustomize components to sample workloads and compares the result with golden/ (UPDATE=1 rewrites it).
 *
 * @module
 */
import assert from "node:assert/strict";
import { join } from "node:path";
import { kubectlPath } from "../cluster/support/binaries.ts";
import { projectDir } from "../../tools/toolchain.ts";
import { runEpochd } from "../support/epochd.ts";
import { tempDir } from "../support/tempdir.ts";
import { parseAllDocuments } from "yaml";
import { assertGolden, helmSkipReason } from "./helm.ts";

const ignore = helmSkipReason !== undefined;
const suffix = ignore ? ` (${helmSkipReason})` : "";
const here = import.meta.dirname!;

async function runKustomize(name: string): Promise<string> {
  const args = ["kustomize", "--load-restrictor", "LoadRestrictionsNone", join(here, "kustomize", name)];
  const { code, stdout, stderr } = await new Deno.Command(kubectlPath, { args, stdin: "null" }).output();
  assert.equal(code, 0, new TextDecoder().decode(stderr));
  return new TextDecoder().decode(stdout);
}

for (const name of ["daemonset", "deployment", "cross_pod", "slots"]) {
  Deno.test({
    name: `Kustomize output for ${name} matches its golden file${suffix}`,
    ignore,
    async fn() {
      await assertGolden(join(here, `golden/kustomize_${name}.golden`), await runKustomize(name));
    },
  });
}

for (const name of ["epochd", "cross-pod", "slots"]) {
  Deno.test(`epochd accepts the settings of the Kustomize component ${name}`, async () => {
    await using directory = tempDir();
    const file = directory.at("epochd.yaml");
    await Deno.copyFile(join(projectDir, `deploy/kustomize/${name}/epochd.yaml`), file);
    const { code, stderr } = await runEpochd(["run", "--config", file]);
    // Envoy and its bootstrap only exist in the pod, so their absence must be the only errors.
    const problems = stderr.trim().split("\n").map((line) => line.replace(/^error: \S+: services\.envoy\./, ""));
    assert.deepEqual([code, problems], [2, [
      "envoy_config /etc/envoy/envoy.yaml: does not exist, expected Envoy's bootstrap file",
      "envoy_path /usr/local/bin/envoy: does not exist, expected Envoy's executable",
    ]]);
  });
}

Deno.test({
  name: `the Kustomize components produce the same pod settings as the chart${suffix}`,
  ignore,
  async fn() {
    const chart = parseAllDocuments(await Deno.readTextFile(join(here, "golden/cross_pod_first.golden")));
    const own = parseAllDocuments(await runKustomize("cross_pod"));
    // deno-lint-ignore no-explicit-any
    const podOf = (documents: any[]) => documents.map((one) => one.toJS()).find((one) => one.kind === "DaemonSet").spec;
    const [theirs, ours] = [podOf(chart).template.spec, podOf(own).template.spec];
    for (const key of ["hostNetwork", "dnsPolicy", "shareProcessNamespace", "terminationGracePeriodSeconds"]) {
      assert.equal(ours[key], theirs[key], key);
    }
    // deno-lint-ignore no-explicit-any
    const named = (pod: any, wanted: string) =>
      pod.initContainers.find(({ name }: { name: string }) => name === wanted);
    const contextOf = (pod: unknown, name: string) => named(pod, name).securityContext;
    for (const name of ["install", "host-dirs"]) {
      assert.deepEqual(contextOf(ours, `epochd-${name}`), contextOf(theirs, name));
    }
    const probe = { ...theirs.containers[0].readinessProbe, exec: undefined };
    assert.deepEqual({ ...ours.containers.at(-1).readinessProbe, exec: undefined }, probe);
  },
});
