/**
 * Renders the chart for each file in values/, compares the result with golden/ (UPDATE=1 rewrites it), and checks the
 * invariants that hold for all values.
 *
 * @module
 */
import assert from "node:assert/strict";
import { globSync } from "node:fs";
import { basename, join } from "node:path";
import { Command } from "commander";
import { parseAllDocuments } from "yaml";
import { addRunOptions, getFlagValues } from "../../lib/cli/run_options.ts";
import { sectionFields, type SectionName } from "../../lib/config/fields/schema.ts";
import { serviceFieldDescriptions } from "../../lib/settings/service_schema.ts";
import { loadRunConfig } from "../../lib/config/load.ts";
import { packageHelmChart } from "../../tools/release/archive.ts";
import { projectDir } from "../../tools/toolchain.ts";
import { envoyPath } from "../support/envoy/envoys.ts";
import { tempDir } from "../support/tempdir.ts";
import { assertGolden, chartDir, helmSkipReason, renderChart, runHelm } from "./helm.ts";

const ignore = helmSkipReason !== undefined;
const suffix = ignore ? ` (${helmSkipReason})` : "";
const here = import.meta.dirname!;

Deno.test({
  name: `helm lint reports only the missing icon${suffix}`,
  ignore,
  async fn() {
    for (const values of globSync(join(here, "values/*.yaml"))) {
      const { code, stdout } = await runHelm("lint", "--strict", chartDir, "--values", values);
      const findings = stdout.split("\n").filter((line) => /^\[/.test(line));
      assert.deepEqual({ code, findings }, { code: 0, findings: ["[INFO] Chart.yaml: icon is recommended"] }, values);
    }
  },
});

Deno.test({
  name: `the packaged chart renders the same as the chart directory${suffix}`,
  ignore,
  async fn() {
    await using directory = tempDir();
    const values = ["--values", join(here, "values/everything.yaml")];
    await packageHelmChart(directory.at("epochd.tgz"));
    const [packed, folder] = [
      await runHelm("template", "edge", directory.at("epochd.tgz"), ...values),
      await runHelm("template", "edge", chartDir, ...values),
    ];
    assert.equal(packed.code, 0, packed.stderr);
    assert.equal(packed.stdout, folder.stdout);
  },
});

for (const values of globSync(join(here, "values/*.yaml")).sort()) {
  const name = basename(values, ".yaml");
  Deno.test({
    name: `chart output for ${name} matches its golden file${suffix}`,
    ignore,
    async fn() {
      const { code, stdout, stderr } = await renderChart("--values", values);
      assert.equal(code, 0, stderr);
      await assertGolden(join(here, `golden/${name}.golden`), stdout);
      assertChartInvariants(stdout);
      await assertSettingsValid(stdout);
    },
  });
}

Deno.test({
  name: `NOTES.txt matches its golden files${suffix}`,
  ignore,
  async fn() {
    await using directory = tempDir();
    const chart = await copyChartWithNotesAsManifest(directory.at("epochd"));
    for (
      const name of [
        "defaults",
        "off",
        "roll",
        "cross_pod_first",
        "surge",
        "slots",
        "slots_deployment",
        "deployment",
        "pod_monitor",
        "operator",
      ]
    ) {
      const values = join(here, `values/${name}.yaml`);
      const show = ["--show-only", "templates/notes.yaml"];
      const { code, stdout, stderr } = await runHelm(
        "template",
        "edge",
        chart,
        "-n",
        "gateways",
        "-f",
        values,
        ...show,
      );
      assert.equal(code, 0, stderr);
      await assertGolden(join(here, `golden/notes_${name}.golden`), parseYamlDocuments(stdout)[0].notes);
    }
  },
});

Deno.test(`a parent chart can configure and disable the chart${suffix}`, { ignore }, async () => {
  await using directory = tempDir();
  const dependencies = [{ name: "epochd", version: "*", alias: "proxy", condition: "proxy.enabled" }];
  directory.write("Chart.yaml", JSON.stringify({ apiVersion: "v2", name: "parent", version: "1.0.0", dependencies }));
  const proxy = { enabled: true, kind: "Deployment", replicas: "", operator: { enabled: true } };
  directory.write("values.yaml", JSON.stringify({ global: { team: "edge" }, proxy }));
  await Deno.mkdir(directory.at("charts"));
  await packageHelmChart(directory.at("charts/epochd.tgz"));
  const { code, stdout, stderr } = await runHelm("template", "edge", directory.path);
  assert.equal(code, 0, stderr);
  const { metadata, spec } = findWorkload(parseYamlDocuments(stdout));
  assert.deepEqual([metadata.name, spec.replicas], ["edge-proxy", undefined]);
  const disabled = await runHelm("template", "edge", directory.path, "--set=proxy.enabled=false");
  assert.deepEqual([disabled.code, disabled.stdout.trim()], [0, ""]);
});

Deno.test("the chart and the image tags have epochd's version", async () => {
  const { version } = JSON.parse(await Deno.readTextFile(join(projectDir, "deno.json")));
  const chart = parseYamlDocuments(await Deno.readTextFile(join(chartDir, "Chart.yaml")))[0];
  assert.deepEqual([chart.version, chart.appVersion], [version, version]);
  const workload = await Deno.readTextFile(join(projectDir, "deploy/kustomize/epochd/workload.yaml"));
  assert.ok(workload.includes(`image: epochd:${version}`));
});

Deno.test({
  name: `Envoy accepts the chart's default bootstrap${suffix}`,
  ignore,
  async fn() {
    await using directory = tempDir();
    const documents = parseYamlDocuments((await renderChart()).stdout);
    const map = documents.find(({ kind }) => kind === "ConfigMap");
    const path = directory.write("envoy.yaml", map.data["envoy.yaml"]);
    const args = ["--mode", "validate", "-c", path];
    const { code, stderr } = await new Deno.Command(envoyPath(), { args, stdin: "null" }).output();
    assert.equal(code, 0, new TextDecoder().decode(stderr));
  },
});

/**
 * Copies the chart and turns NOTES.txt into a manifest. `helm template` omits the notes, and `helm install --dry-run`
 * needs a cluster.
 */
async function copyChartWithNotesAsManifest(path: string): Promise<string> {
  const { success } = await new Deno.Command("cp", { args: ["-r", chartDir, path] }).output();
  assert.ok(success);
  await Deno.rename(`${path}/templates/NOTES.txt`, `${path}/notes.tpl`);
  await Deno.writeTextFile(`${path}/templates/notes.yaml`, 'notes: {{ tpl (.Files.Get "notes.tpl") . | toJson }}\n');
  return path;
}

// deno-lint-ignore no-explicit-any
function parseYamlDocuments(text: string): any[] {
  return parseAllDocuments(text).map((document) => {
    assert.deepEqual(document.errors, []);
    return document.toJS();
  });
}

const CLUSTER_WIDE = [
  "CustomResourceDefinition",
  "ValidatingAdmissionPolicy",
  "ValidatingAdmissionPolicyBinding",
];

/** Asserts the properties that the rendered chart must have for any values. */
function assertChartInvariants(text: string): void {
  const documents = parseYamlDocuments(text);
  for (const { kind, metadata } of documents) {
    if (CLUSTER_WIDE.includes(kind)) continue;
    assert.ok(metadata.name.startsWith("edge"), `${kind} ${metadata.name}`);
    assert.equal(metadata.namespace, "gateways");
  }
  const { spec, kind } = findWorkload(documents);
  const pod = spec.template.spec;
  const [container, ...others] = pod.containers;
  const isHot = container.command[0] === "/opt/epochd/epochd";
  const isCrossPod = container.args.includes("--cross-pod");
  const hasSlots = container.args.includes("--slot");
  const { type, rollingUpdate } = spec.updateStrategy ?? spec.strategy;
  const { maxSurge, maxUnavailable } = rollingUpdate ?? { maxSurge: 0 };
  assert.equal(type, kind === "DaemonSet" && hasSlots ? "OnDelete" : "RollingUpdate");
  // Kubernetes requires that maxSurge and maxUnavailable are not both 0. A DaemonSet may surge only with cross-pod
  // handoff.
  assert.equal(maxSurge === 0, maxUnavailable !== 0);
  if (maxSurge !== 0 && kind === "DaemonSet") assert.ok(isCrossPod && pod.hostNetwork);
  if (pod.hostNetwork) {
    assert.equal(pod.dnsPolicy, "ClusterFirstWithHostNet");
    assert.equal(container.ports, undefined);
  }
  assert.equal(pod.automountServiceAccountToken, false);
  assert.equal(pod.securityContext.runAsNonRoot, true);
  for (const one of [...pod.initContainers ?? [], container, ...(hasSlots ? others : [])]) {
    const { allowPrivilegeEscalation, readOnlyRootFilesystem, capabilities, privileged } = one.securityContext;
    assert.deepEqual(
      { allowPrivilegeEscalation, readOnlyRootFilesystem, drop: capabilities.drop, privileged },
      { allowPrivilegeEscalation: false, readOnlyRootFilesystem: true, drop: ["ALL"], privileged: undefined },
    );
    assert.equal(capabilities.add === undefined, one.name !== "host-dirs");
    // deno-lint-ignore no-explicit-any
    assert.deepEqual(one.volumeMounts.filter((mount: any) => mount.subPath !== undefined), []);
  }
  // deno-lint-ignore no-explicit-any
  const hostPaths = pod.volumes.filter((volume: any) => volume.hostPath !== undefined).map((volume: any) =>
    volume.name
  );
  assert.deepEqual(hostPaths, isCrossPod ? ["state", "shm"] : []);
  if (!isHot) return;
  // A change either replaces the pods (checksum annotation) or is applied in place (file watch), never both.
  for (const [what, flag] of [["bootstrap", "--no-watch-config"], ["settings", "--no-watch-epochd-yaml"]] as const) {
    assert.equal(`checksum/${what}` in spec.template.metadata.annotations, container.args.includes(flag), flag);
  }
  // With two Envoy containers (slots), either may restart while the other serves, so a third container must carry the
  // readiness probe.
  assert.deepEqual(
    [container, ...others].filter(({ readinessProbe }) => readinessProbe),
    hasSlots ? others.slice(1) : [container],
  );
  const { readinessProbe } = hasSlots ? others[1] : container;
  assert.deepEqual(readinessProbe.exec.command.slice(1, 3), ["--ready-marker", "/run/epochd/ready"]);
  assert.ok(container.args.includes("--base-id"));
}

// deno-lint-ignore no-explicit-any
function findWorkload(documents: readonly any[]): any {
  return documents.find(({ kind }) => kind === "DaemonSet" || kind === "Deployment");
}

/**
 * Asserts that epochd accepts the rendered flags and epochd.yaml, and that the file has only settings that can change
 * at runtime.
 */
async function assertSettingsValid(text: string): Promise<void> {
  const documents = parseYamlDocuments(text);
  const { args, command } = findWorkload(documents).spec.template.spec.containers[0];
  const settings = documents.find(({ metadata }) => metadata.name.endsWith("-settings"));
  assert.equal(settings !== undefined, command[0] === "/opt/epochd/epochd");
  if (settings === undefined) return;
  await using directory = tempDir();
  const file = directory.write("epochd.yaml", settings.data["epochd.yaml"]);
  const run = new Command().exitOverride();
  addRunOptions(run);
  run.parse(args.slice(1), { from: "user" });
  // Substitute local paths for Envoy and its bootstrap, which only exist in the pod.
  const here = { "envoy-path": envoyPath(), "envoy-config": file };
  const loaded = await loadRunConfig({ ...getFlagValues(run), config: file, ...here }, {});
  assert.ok(loaded.kind === "loaded", JSON.stringify(loaded));
  assert.equal(loaded.config.persist, false);
  const { services, ...sections } = loaded.sections as Record<string, Record<string, object>>;
  const inFile = [
    ...Object.keys(services!.envoy!).map((key) => serviceFieldDescriptions.find((field) => field.key === key)!),
    ...Object.entries(sections).flatMap(([name, keys]) =>
      Object.keys(keys).map((key) => sectionFields[name as SectionName].find((field) => field.key === key)!)
    ),
  ];
  assert.ok(inFile.length >= 3);
  const given = getFlagValues(run);
  for (const { key, flag, lifecycle } of inFile) assert.ok(lifecycle !== "static" && !(flag in given), key);
}

/** Returns the pod's violations of the `restricted` Pod Security level, among those that this chart can cause. */
// deno-lint-ignore no-explicit-any
function listRestrictedPodSecurityViolations(pod: any): readonly string[] {
  const { hostNetwork, hostPID, hostIPC, securityContext, volumes, initContainers = [], containers } = pod;
  const kinds = [
    "configMap",
    "emptyDir",
    "secret",
    "projected",
    "downwardAPI",
    "persistentVolumeClaim",
    "csi",
    "ephemeral",
  ];
  const found = new Set<string>();
  if (hostNetwork || hostPID || hostIPC) found.add("host namespace");
  // deno-lint-ignore no-explicit-any
  if (volumes.some((volume: any) => !kinds.some((kind) => kind in volume))) found.add("volume");
  for (const { securityContext: own = {} } of [...initContainers, ...containers]) {
    const all = { ...securityContext, ...own };
    if (all.runAsNonRoot !== true || all.runAsUser === 0) found.add("root");
    if (all.seccompProfile?.type !== "RuntimeDefault") found.add("seccomp");
    if (all.allowPrivilegeEscalation !== false || all.privileged) found.add("escalation");
    const { drop = [], add = [] } = all.capabilities ?? {};
    if (!drop.includes("ALL") || add.some((name: string) => name !== "NET_BIND_SERVICE")) found.add("capabilities");
  }
  return [...found].sort();
}

const host = ["host namespace"];
const node = ["capabilities", "host namespace", "root", "volume"];
for (
  const [name, beyond] of [
    ["defaults", []],
    ["sidecars", []],
    ["metrics_http", []],
    ["metrics", []],
    ["off", []],
    ["slots", []],
    ["host_network", host],
    ["cross_pod_first", node],
    ["surge", node],
  ] as const
) {
  Deno.test({
    name: `values ${name} need only the Pod Security level documented in docs/reference/chart.md${suffix}`,
    ignore,
    async fn() {
      const { code, stdout, stderr } = await renderChart("--values", join(here, `values/${name}.yaml`));
      assert.equal(code, 0, stderr);
      const daemonSet = parseYamlDocuments(stdout).find(({ kind }) => kind === "DaemonSet");
      assert.deepEqual(listRestrictedPodSecurityViolations(daemonSet.spec.template.spec), beyond);
      const rendered = await renderChart("--values", join(here, `values/${name}.yaml`), "--no-hooks=false");
      const hooks = parseYamlDocuments(rendered.stdout).filter(({ kind }) => kind === "Pod" || kind === "Job");
      assert.deepEqual(
        hooks.map(({ spec }) => listRestrictedPodSecurityViolations(spec.template?.spec ?? spec)),
        name === "off" ? [[]] : [[], []],
      );
    },
  });
}
