/**
 * Checks how the chart renders extra containers, the validation hook and the resources of `helm test`.
 *
 * @module
 */
import assert from "node:assert/strict";
import { globSync } from "node:fs";
import { join } from "node:path";
import { parseAllDocuments } from "yaml";
import { runEpochd } from "../support/epochd.ts";
import { envoyPath } from "../support/envoy/envoys.ts";
import type { Json } from "../support/envoy/listeners.ts";
import { tempDir } from "../support/tempdir.ts";
import { assertGolden, helmSkipReason, renderChart } from "./helm.ts";

const here = import.meta.dirname!;

function chartTest(name: string, fn: () => Promise<void>): void {
  const ignore = helmSkipReason !== undefined;
  Deno.test({ name: ignore ? `${name} (${helmSkipReason})` : name, ignore, fn });
}

/** Renders a file of values/ with the hook and the test. */
async function render(values: string, ...set: string[]) {
  const { code, stdout, stderr } = await renderChart(
    ...["--values", join(here, "values", values), "--no-hooks=false"],
    ...set.flatMap((value) => ["--set", value]),
  );
  assert.equal(code, 0, stderr);
  const documents = parseAllDocuments(stdout).map((document) => document.toJS());
  const find = (kind: string, suffix: string) =>
    documents.find((one) => one.kind === kind && one.metadata.name.endsWith(suffix));
  return {
    find,
    validation: find("Job", "").spec.template,
    workload: (find("DaemonSet", "") ?? find("Deployment", "")).spec,
  };
}

const listNames = (items: readonly Json[]) => items.map(({ name }) => name);

chartTest("extra init containers run after the chart's own", async () => {
  const listInitContainers = async (...set: string[]) =>
    listNames((await render("sidecars.yaml", ...set)).workload.template.spec.initContainers);
  assert.deepEqual(
    await listInitContainers("hostNetwork=true", "hotRestart.crossPod=true"),
    ["install", "host-dirs", "certs", "auth"],
  );
  assert.deepEqual(await listInitContainers("hotRestart.enabled=false"), ["certs", "auth"]);
});

chartTest("a native sidecar is refused on a Kubernetes that would wait for it to exit", async () => {
  const { stderr } = await renderChart("--values", join(here, "values/sidecars.yaml"), "--kube-version", "1.28.9");
  assert.match(stderr, /extraInitContainers\[1\]\.restartPolicy requires Kubernetes 1\.29, but the cluster has v1\.28/);
});

chartTest("for all values, the hook validates with the workload's image, flags and ConfigMap content", async () => {
  for (const values of globSync("*.yaml", { cwd: join(here, "values") })) {
    const { find, workload, validation } = await render(values);
    const [envoy] = workload.template.spec.containers;
    const [hook] = validation.spec.containers;
    assert.equal(hook.image, envoy.image, values);
    const { data } = find("ConfigMap", "-validate");
    assert.equal(data.bootstrap, find("ConfigMap", "-bootstrap")?.data["envoy.yaml"], values);
    if (envoy.args[0] !== "run") {
      assert.deepEqual([hook.command, hook.args], [[...envoy.command, "--mode", "validate"], envoy.args]);
      continue;
    }
    const slotAt = envoy.args.indexOf("--slot");
    assert.deepEqual(hook.args, ["validate", ...envoy.args.slice(1, slotAt < 0 ? undefined : slotAt)], values);
    assert.equal(data.settings, find("ConfigMap", "-settings").data["epochd.yaml"], values);
  }
});

chartTest("the hook's command passes without the API's certificate or the operator's volumes", async () => {
  for (const values of ["operator.yaml", "surge.yaml"]) {
    await using directory = tempDir();
    const { find, validation } = await render(values);
    const { data } = find("ConfigMap", "-validate");
    const local: Record<string, string> = {
      "/etc/epochd/settings/epochd.yaml": directory.write("epochd.yaml", data.settings),
      "/etc/envoy/envoy.yaml": directory.write("envoy.yaml", data.bootstrap),
      "/usr/local/bin/envoy": envoyPath(),
    };
    const args: string[] = validation.spec.containers[0].args;
    const { code, stderr } = await runEpochd(args.map((arg) => local[arg] ?? arg));
    assert.equal(code, 0, stderr);
  }
});

chartTest("the hook validates each distinct image of the slots", async () => {
  const listTags = async (a: string, b: string) => {
    const { validation } = await render("slots.yaml", `envoy.slots.a.tag=${a}`, `envoy.slots.b.tag=${b}`);
    return validation.spec.containers.map(({ image }: Json) => image.split(":").at(-1));
  };
  assert.deepEqual([await listTags("x", "x"), await listTags("x", "y")], [["x"], ["x", "y"]]);
});

chartTest("the test pod checks the workload's pods and both slots, and no hook pod counts as one of them", async () => {
  const { find, workload, validation } = await render("slots.yaml");
  const labels = Object.entries(workload.selector.matchLabels);
  const { args } = find("Pod", "-test").spec.containers[0];
  assert.ok(args.includes(`--selector=${labels.map((label) => label.join("=")).join(",")}`), `${args}`);
  assert.deepEqual(args.slice(3, 5), ["--container=envoy-a", "--container=envoy-b"]);
  for (const { metadata } of [find("Pod", "-test"), validation]) {
    for (const [key, value] of labels) assert.notEqual(metadata.labels[key], value);
  }
});

chartTest("the resources of helm test match their golden file", async () => {
  const { stdout } = await renderChart("--no-hooks=false", "--show-only", "templates/hooks/test.yaml");
  await assertGolden(join(here, "golden/helm_test.golden"), stdout);
});

chartTest("the validation hook matches its golden file", async () => {
  const values = ["--values", join(here, "values/sidecars.yaml")];
  const { stdout } = await renderChart("--no-hooks=false", ...values, "--show-only", "templates/hooks/validate.yaml");
  await assertGolden(join(here, "golden/validate.golden"), stdout);
});

chartTest("the hook validates upgrades by default, and with validation.enabled=true also the install", async () => {
  const getEvents = async (...flags: string[]) =>
    /helm.sh\/hook: (pre.*)/.exec((await renderChart("--no-hooks=false", ...flags)).stdout)?.[1];
  assert.equal(await getEvents(), "pre-upgrade");
  assert.equal(await getEvents("--set=validation.enabled=true"), "pre-install,pre-upgrade");
  assert.equal(await getEvents("--set=validation.enabled=false"), undefined);
});

chartTest("releases with long, similar names get different valid names for their hooks", async () => {
  const getName = async (end: string) =>
    (await render("defaults.yaml", `fullnameOverride=${"a".repeat(60)}${end}`)).find("Job", "").metadata.name;
  assert.notEqual(await getName("1"), await getName("2"));
  assert.equal((await getName("1")).length, 63);
});
