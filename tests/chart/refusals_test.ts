/**
 * Checks that the chart rejects invalid values with the expected error message.
 *
 * @module
 */
import assert from "node:assert/strict";
import { helmSkipReason, renderChart } from "./helm.ts";

interface Case {
  readonly name: string;
  readonly set: readonly string[];
  readonly message: string;
}

const crossPod = ["hostNetwork=true", "hotRestart.crossPod=true"];

const metrics = ["metrics.enabled=true", "metrics.tls.secretName=tls", "metrics.keys.secretName=keys"];
const monitor = [
  ...metrics,
  "metrics.podMonitor.enabled=true",
  "metrics.podMonitor.authorization.secretName=key",
];

const container = (field: string, name: string) => [`${field}[0].name=${name}`, `${field}[0].image=example.test/a`];

const cases: readonly Case[] = [
  {
    name: "an init container with the name of one of its own",
    set: container("extraInitContainers", "install"),
    message: "extraInitContainers[0].name install: must not be one of the chart's container names",
  },
  {
    name: "two extra containers with one name",
    set: [...container("extraInitContainers", "auth"), ...container("extraContainers", "auth")],
    message: "extraContainers[0].name auth: must be unique, but extraInitContainers[0] has the same name",
  },
  { name: "a container without an image", set: ["extraContainers[0].name=auth"], message: "at '/extraContainers/0'" },
  {
    name: "a sidecar with ports in surge mode",
    set: [
      ...crossPod,
      "hotRestart.surge=true",
      ...container("extraInitContainers", "auth"),
      "extraInitContainers[0].ports[0].containerPort=9000",
    ],
    message: "extraInitContainers[0].ports must be empty with hotRestart.surge",
  },
  {
    name: "an unknown init container for the validation",
    set: [...container("extraContainers", "auth"), "validation.initContainers[0]=auth"],
    message: "validation.initContainers auth: must be the name of one of extraInitContainers",
  },
  {
    name: "surge without crossPod",
    set: ["hotRestart.surge=true", "hostNetwork=true"],
    message:
      "hotRestart.surge requires hotRestart.crossPod: without it, the new pod on a node cannot take over from the old one",
  },
  {
    name: "crossPod without hot restart",
    set: [...crossPod, "hotRestart.enabled=false"],
    message: "hotRestart.crossPod requires hotRestart.enabled",
  },
  {
    name: "crossPod without hostNetwork",
    set: ["hotRestart.crossPod=true"],
    message: "hotRestart.crossPod requires hostNetwork: a hot restart needs both Envoys in the same network namespace",
  },
  {
    name: "onConfigChange=roll with an existing ConfigMap",
    set: ["rollout.onConfigChange=roll", "envoy.existingConfigMap=mine"],
    message:
      "rollout.onConfigChange=roll cannot be combined with envoy.existingConfigMap: the chart cannot detect edits to a ConfigMap that it does not manage",
  },
  {
    name: "onConfigChange=roll with watch_config",
    set: ["rollout.onConfigChange=roll", "settings.watch_config=true"],
    message: "settings.watch_config must not be set with rollout.onConfigChange=roll, which turns it off",
  },
  {
    name: "the operator without the pods' https API",
    set: ["operator.enabled=true", "metrics.enabled=false"],
    message:
      "operator.enabled requires hotRestart.enabled, and metrics.enabled with scheme https: the operator queries the pods' API",
  },
  {
    name: "the operator with onConfigChange=roll",
    set: [...metrics, "operator.enabled=true", "rollout.onConfigChange=roll"],
    message:
      "operator.enabled requires rollout.onConfigChange=hotRestart: with roll, Kubernetes itself replaces the pods",
  },
  {
    name: "the operator without a TLS server name",
    set: [...metrics, "operator.enabled=true"],
    message: "operator.api.serverName is required with metrics.tls.secretName: the operator verifies this name",
  },
  {
    name: "the operator without an API key",
    set: [...metrics, "operator.enabled=true", "operator.api.serverName=a.example"],
    message: "operator.api.key.secretName is required with metrics.keys.secretName: a Secret with an API key",
  },
  {
    name: "the operator's own API key without the keys file that lists it",
    set: ["operator.enabled=true", "operator.api.key.secretName=key"],
    message: "metrics.keys.secretName is required with operator.api.key.secretName",
  },
  {
    name: "slots without hot restart",
    set: ["hotRestart.slots=true", "hotRestart.enabled=false"],
    message: "hotRestart.slots requires hotRestart.enabled",
  },
  {
    name: "slots with crossPod",
    set: [...crossPod, "hotRestart.slots=true"],
    message:
      "hotRestart.slots cannot be combined with crossPod or surge: a pod hands over either between its own containers or to another pod",
  },
  {
    name: "slots with hostNetwork",
    set: ["hotRestart.slots=true", "hostNetwork=true"],
    message:
      "hotRestart.slots cannot be combined with hostNetwork: a replacement pod would conflict with the old one on the node's network",
  },
  {
    name: "container ports with slots",
    set: ["hotRestart.slots=true", "ports[0].containerPort=80"],
    message:
      "ports must be empty with hotRestart.slots: two containers of a pod cannot declare the same port, and listeners work without a declaration",
  },
  {
    name: "metrics port 65535 with slots",
    set: ["hotRestart.slots=true", "metrics.enabled=true", "metrics.scheme=http", "metrics.port=65535"],
    message: "metrics.port must be below 65535 with hotRestart.slots: slot b listens on the next port",
  },
  {
    name: "a slot image without slots",
    set: ["envoy.slots.b.tag=x"],
    message: "envoy.slots requires hotRestart.slots: use envoy.image for a pod with one Envoy container",
  },
  {
    name: "a Deployment with hostNetwork",
    set: ["kind=Deployment", "hostNetwork=true"],
    message:
      "kind Deployment cannot be combined with hostNetwork or hotRestart.crossPod: two of its pods may be scheduled on the same node",
  },
  {
    name: "container ports with hostNetwork",
    set: ["hostNetwork=true", "ports[0].containerPort=80"],
    message:
      "ports must be empty with hostNetwork: a surge pod would stay Pending because the ports are taken, and listeners work without a declaration",
  },
  {
    name: "a network policy with hostNetwork",
    set: ["hostNetwork=true", "networkPolicy.enabled=true"],
    message:
      "networkPolicy.enabled cannot be combined with hostNetwork: network policies do not apply to pods on the node's network",
  },
  {
    name: "a drain_time equal to parent_shutdown_time",
    set: ["settings.parent_shutdown_time=15s"],
    message:
      "settings.drain_time 15s: must be less than settings.parent_shutdown_time (15s), or the old Envoy is shut down before it has drained",
  },
  {
    name: "a parent_shutdown_time too long for the grace period",
    set: ["settings.parent_shutdown_time=55s"],
    message:
      "settings.parent_shutdown_time 55s: must be less than terminationGracePeriodSeconds (60) minus 5 s, or kubelet kills a predecessor that still drains",
  },
  {
    name: "a parent_shutdown_time in mixed units too long for the grace period",
    set: ["settings.drain_time=45s", "settings.parent_shutdown_time=0.5m20s", "terminationGracePeriodSeconds=55"],
    message:
      "settings.parent_shutdown_time 0.5m20s: must be less than terminationGracePeriodSeconds (55) minus 5 s, or kubelet kills a predecessor that still drains",
  },
  {
    name: "a drain_time too long for the grace period",
    set: ["terminationGracePeriodSeconds=20"],
    message:
      "settings.drain_time 15s: must be less than terminationGracePeriodSeconds (20) minus 5 s, or kubelet kills Envoy while it drains",
  },
  {
    name: "a pre_drain_delay too long for the grace period",
    set: ["settings.pre_drain_delay=45s"],
    message:
      "settings.pre_drain_delay 45s: must be less than terminationGracePeriodSeconds (60) minus settings.drain_time (15s) minus 5 s",
  },
  {
    name: "a misspelt setting",
    set: ["settings.drian_time=1s"],
    message: "additional properties 'drian_time' not allowed",
  },
  {
    name: "a misspelt value",
    set: ["hotrestart.enabled=true"],
    message: "additional properties 'hotrestart' not allowed",
  },
  {
    name: "a setting that the chart sets itself",
    set: ["settings.cross_pod=true"],
    message: "additional properties 'cross_pod' not allowed",
  },
  {
    name: "the operator without a watch of the bootstrap",
    set: ["operator.enabled=true", "settings.watch_config=false"],
    message: "operator.enabled requires settings.watch_config: without it, no pod would apply an approved bootstrap",
  },
  ...["podMonitor", "prometheusRule", "dashboard"].map((gate) => ({
    name: `${gate} without metrics`,
    set: [`metrics.${gate}.enabled=true`],
    message:
      `metrics.${gate}.enabled requires metrics.enabled: without it, epochd's metrics are only reachable inside its pod`,
  })),
  {
    name: "metrics without hot restart",
    set: [...metrics, "hotRestart.enabled=false"],
    message: "metrics.enabled requires hotRestart.enabled: the metrics come from epochd",
  },
  {
    name: "metrics without a certificate",
    set: ["metrics.enabled=true", "metrics.keys.secretName=keys"],
    message:
      "metrics.tls.secretName is required with metrics.scheme=https: a Secret with the certificate and private key. http needs none",
  },
  {
    name: "metrics without keys",
    set: ["metrics.enabled=true", "metrics.tls.secretName=tls"],
    message: "metrics.keys.secretName is required with metrics.scheme=https: a Secret with a keys file",
  },
  {
    name: "metrics together with settings.api_listen",
    set: [...metrics, "settings.api_listen=0.0.0.0:1"],
    message: "settings.api_listen must not be set with metrics.enabled, which sets it",
  },
  {
    name: "a PodMonitor without a key",
    set: [...metrics, "metrics.podMonitor.enabled=true"],
    message: "metrics.podMonitor.authorization.secretName is required: a Secret with the API key that Prometheus sends",
  },
  {
    name: "a PodMonitor without a way to verify the certificate",
    set: monitor,
    message:
      "metrics.podMonitor.tlsConfig needs ca, serverName or insecureSkipVerify: pods are scraped by IP address, which no public certificate covers",
  },
  {
    name: "a PodMonitor without the required client certificate",
    set: [...monitor, "metrics.podMonitor.tlsConfig.insecureSkipVerify=true", "settings.api_client_ca=/ca.crt"],
    message:
      "metrics.podMonitor.tlsConfig needs cert and keySecret: settings.api_client_ca requires a client certificate",
  },
  {
    name: "a PodMonitor with caFile",
    set: [...monitor, "metrics.podMonitor.tlsConfig.caFile=/ca.crt"],
    message: "additional properties 'caFile' not allowed",
  },
  {
    name: "http metrics with unused Secrets",
    set: [...metrics, "metrics.scheme=http"],
    message:
      "metrics.scheme=http uses neither TLS nor API keys: remove the Secrets and podMonitor.tlsConfig, or use https",
  },
  {
    name: "metrics together with settings.metrics_listen",
    set: [...metrics, "settings.metrics_listen=0.0.0.0:1"],
    message: "settings.metrics_listen must not be set with metrics.enabled: use metrics.scheme=http instead",
  },
  { name: "metrics port 0", set: [...metrics, "metrics.port=0"], message: "at '/metrics/port'" },
  { name: "a duration without a unit", set: ["settings.drain_time=10"], message: "at '/settings/drain_time'" },
  { name: "a negative base ID", set: ["settings.base_id=-1"], message: "at '/settings/base_id'" },
  ...["podSecurityContext", "securityContext"].map((context) => ({
    name: `root with runAsNonRoot in ${context}`,
    set: [`${context}.runAsUser=0`],
    message: "runAsUser 0 requires runAsNonRoot=false",
  })),
  ...["minAvailable=50%", "maxUnavailable=1"].map((limit) => ({
    name: `a DaemonSet's disruption budget with ${limit}`,
    set: ["podDisruptionBudget.enabled=true", `podDisruptionBudget.${limit}`],
    message: "podDisruptionBudget of a DaemonSet takes only a number in minAvailable",
  })),
  {
    name: "a disruption budget with both limits",
    set: ["enabled=true", "minAvailable=1", "maxUnavailable=0"].map((value) => `podDisruptionBudget.${value}`),
    message: "either minAvailable or maxUnavailable",
  },
  { name: "autoscaling of a DaemonSet", set: ["autoscaling.enabled=true"], message: "requires kind Deployment" },
  {
    name: "autoscaling with a minimum above its maximum",
    set: ["kind=Deployment", "autoscaling.enabled=true", "autoscaling.minReplicas=11"],
    message: "autoscaling.minReplicas 11: must not exceed autoscaling.maxReplicas (10)",
  },
  {
    name: "an external traffic policy for a ClusterIP Service",
    set: ["service.externalTrafficPolicy=Local"],
    message: "service.externalTrafficPolicy Local: requires service.type NodePort or LoadBalancer",
  },
  {
    name: "a target port that no container declares",
    set: ["service.ports[0].port=80", "service.ports[0].targetPort=http"],
    message: 'service.ports[0].targetPort "http": must be a number, or a name in `ports`',
  },
  {
    name: "a name that a Service cannot have",
    set: ["fullnameOverride=edge.prod"],
    message: "edge.prod is not valid for a Service",
  },
  {
    name: "several unnamed Service ports",
    set: ["service.ports[0].port=80", "service.ports[1].port=81"],
    message: "service.ports[0].name is required",
  },
  {
    name: "autoscaling by CPU without a request",
    set: ["kind=Deployment", "autoscaling.enabled=true", "resources.requests=null"],
    message: "requires resources.requests.cpu",
  },
  { name: "a validation without time to run", set: ["validation.timeout=0s"], message: "must be greater than 0s" },
  { name: "enabled=false without a parent's condition", set: ["enabled=false"], message: "condition: epochd.enabled" },
  { name: "a malformed image digest", set: ["envoy.image.digest=latest"], message: "at '/envoy/image/digest'" },
];

for (const { name, set, message } of cases) {
  Deno.test({
    name: `the chart refuses ${name}${helmSkipReason === undefined ? "" : ` (${helmSkipReason})`}`,
    ignore: helmSkipReason !== undefined,
    async fn() {
      const { code, stderr } = await renderChart(...set.flatMap((value) => ["--set", value]));
      assert.notEqual(code, 0, "the chart rendered without an error");
      assert.ok(stderr.includes(message), stderr);
    },
  });
}

Deno.test({
  name: `the chart accepts durations just within the limits${
    helmSkipReason === undefined ? "" : ` (${helmSkipReason})`
  }`,
  ignore: helmSkipReason !== undefined,
  async fn() {
    const fits = ["drain_time=44s", "parent_shutdown_time=44.9s", "pre_drain_delay=10s"];
    const { code, stderr } = await renderChart(...fits.flatMap((value) => ["--set", `settings.${value}`]));
    assert.equal(code, 0, stderr);
  },
});
