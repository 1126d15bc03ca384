/**
 * Installs Envoy Gateway from its own chart on a real Kubernetes cluster and tests deploy/gateways/envoy_gateway.yaml.
 *
 * @module
 */
import { cp } from "node:fs/promises";
import { parse } from "yaml";
import { projectDir } from "../../tools/toolchain.ts";
import { version } from "../../lib/base/version.ts";
import { Cluster, clusterSkipReason } from "../cluster/support/cluster.ts";
import { onlyPod } from "../cluster/support/pods.ts";
import { envoyImage, epochdImage, writeImageArchives } from "../support/images.ts";
import { tempDir } from "../support/tempdir.ts";
import { runGatewayHotRestartTestSteps, SLOW_PROBE, UPSTREAM, upstreamService } from "./handoffs.ts";
import { dnsSkipReason, startDnsServer } from "./dns.ts";
import { GatewayController } from "./controller.ts";

const program = new GatewayController("github.com/envoyproxy/gateway", "v1.9.1", "cmd/envoy-gateway");
const IMAGE = `docker.io/envoyproxy/gateway:${program.version}`;
const ENVOY = "localhost/envoy:1.39.3";
/** The namespace used in deploy/gateways/envoy_gateway.yaml. */
const NAMESPACE = "envoy-gateway-system";
const skipReason = await clusterSkipReason() ?? dnsSkipReason() ?? await program.buildOrSkipReason();

Deno.test({
  name: `Envoy Gateway's Envoys hot restart under epochd${skipReason === undefined ? "" : ` (${skipReason})`}`,
  ignore: skipReason !== undefined,
  async fn(t) {
    await using directory = tempDir();
    const images = [
      program.buildImageSpec(IMAGE),
      await envoyImage("1.39.3", ENVOY),
      await epochdImage(`docker.io/library/epochd:${version}`),
    ];
    await using cluster = await Cluster.up(await writeImageArchives(images, directory.path));

    const chart = directory.at("chart");
    await cp(`${await program.getSourceDir()}/charts/gateway-helm`, chart, { recursive: true });
    // Fill in the placeholders that Envoy Gateway's release process normally replaces.
    const template = Deno.readTextFileSync(`${chart}/values.tmpl.yaml`);
    const values = template.replace("${GatewayImage}", IMAGE).replace("${GatewayImagePullPolicy}", "IfNotPresent");
    const ownValues = directory.write("values.yaml", values);
    const set = [
      // The topology injector is a webhook, which this cluster's API server cannot reach.
      "topologyInjector.enabled=false",
      "config.envoyGateway.provider.kubernetes.proxyTopologyInjector.disabled=true",
      `config.envoyGateway.provider.kubernetes.shutdownManager.image=${IMAGE}`,
    ];
    await cluster.helm(
      ...["install", "eg", chart, "-n", NAMESPACE, "--create-namespace", "--wait", "-f", ownValues],
      ...set.flatMap((one) => ["--set", one]),
    );
    const controller = await onlyPod(cluster, NAMESPACE, "control-plane=envoy-gateway");
    await using _names = startDnsServer(cluster, `envoy-gateway.${NAMESPACE}`, controller.ip);

    const proxy = parse(Deno.readTextFileSync(`${projectDir}/deploy/gateways/envoy_gateway.yaml`));
    const { envoyDeployment } = proxy.spec.provider.kubernetes;
    envoyDeployment.container = { image: ENVOY };
    const [container] = envoyDeployment.patch.value.spec.template.spec.containers;
    for (const probe of ["readinessProbe", "livenessProbe"]) container[probe] = SLOW_PROBE;
    // This also sets --drain-time-s. Keep it short, because the test waits for the pod to stop.
    proxy.spec.shutdown = { drainTimeout: "8s" };
    await cluster.apply(proxy, NAMESPACE);
    const api = "gateway.networking.k8s.io/v1";
    await cluster.apply({
      apiVersion: api,
      kind: "GatewayClass",
      metadata: { name: "epochd" },
      spec: {
        controllerName: "gateway.envoyproxy.io/gatewayclass-controller",
        parametersRef: { group: "gateway.envoyproxy.io", kind: "EnvoyProxy", name: "epochd", namespace: NAMESPACE },
      },
    });
    await cluster.apply({
      apiVersion: api,
      kind: "Gateway",
      metadata: { name: "edge" },
      spec: { gatewayClassName: "epochd", listeners: [{ name: "http", protocol: "HTTP", port: 8080 }] },
    });
    await cluster.apply(upstreamService());

    await runGatewayHotRestartTestSteps(t, cluster, {
      namespace: NAMESPACE,
      selector: "gateway.envoyproxy.io/owning-gateway-name=edge",
      port: 8080,
      addRoute: async (path) => {
        const matches = [{ path: { type: "PathPrefix", value: path } }];
        await cluster.apply({
          apiVersion: api,
          kind: "HTTPRoute",
          metadata: { name: path.slice(1) },
          spec: { parentRefs: [{ name: "edge" }], rules: [{ matches, backendRefs: [UPSTREAM] }] },
        });
      },
    });
  },
});
