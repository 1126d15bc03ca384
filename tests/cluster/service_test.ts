/**
 * Tests the ordinary installation, a Deployment behind a Service, with the edge gateway of the Kubernetes guide.
 *
 * @module
 */
import assert from "node:assert/strict";
import { makeAuthority, makeCertificate } from "../support/certificates.ts";
import { until } from "../support/until.ts";
import { helmPath, installProgram } from "./support/binaries.ts";
import { NODE_ADDRESS } from "./support/cluster.ts";
import { clusterTest, NAMESPACE } from "./support/fixture.ts";
import { listPods } from "./support/pods.ts";
import { chartDir, IMAGE_FLAGS, readGuideValues, UPSTREAM_PORT } from "./support/release.ts";
import { RemoteTraffic } from "./support/remote_traffic.ts";

const NAME = "edge-epochd";
const HOST = "edge.example";
const POLL_OPTIONS = { timeoutMs: 180_000, everyMs: 500 };

await clusterTest("the chart serves through a Service", { level: "restricted", nodes: 2 }, async (fixture) => {
  const { cluster, directory, step } = fixture;
  const kubectl = (...args: string[]) => cluster.kubectl("-n", NAMESPACE, ...args);
  const get = (kind: string, name = NAME) => cluster.kubectlJson("-n", NAMESPACE, "get", kind, name);
  const waitForPods = (count: number, release = "edge") =>
    until(`${count} pods are Ready, and no other exists`, async () => {
      const pods = await listPods(cluster, NAMESPACE, release);
      return pods.length === count && pods.every(({ ready, terminating }) => ready && !terminating) && pods;
    }, POLL_OPTIONS);

  await step("the commands in NOTES.txt reach the default installation", async () => {
    const notes = await cluster.helm("install", "plain", chartDir, "-n", NAMESPACE, ...IMAGE_FLAGS);
    await waitForPods(2, "plain");
    const [commands] = /^.* port-forward .*\n.*$/m.exec(notes)!;
    const { stdout, stderr } = await cluster.runInNodeNetwork("sh", ["-c", `${commands}\nkill $!`]);
    assert.match(stdout, /^Envoy serves/m, stderr);
    await cluster.helm("uninstall", "plain", "-n", NAMESPACE);
  });

  const gateway = readGuideValues("Run an edge gateway with TLS")
    .replace("web.default.svc.cluster.local, port_value: 80", `${NODE_ADDRESS}, port_value: ${UPSTREAM_PORT}`);
  const buildUpgrade = (values = gateway) => [
    ...["upgrade", "--install", "edge", chartDir, "-n", NAMESPACE],
    ...["-f", directory.write("values.yaml", values), ...IMAGE_FLAGS],
  ];
  const caCerts = ["old", "new"].map((name) => Deno.readTextFileSync(makeAuthority(directory, name).certPath));
  const applyCertificate = async (issuer: string) => {
    const { certPath, keyPath } = makeCertificate(directory, "tls", { issuer, altNames: `DNS:${HOST}` });
    const create = ["create", "secret", "tls", "edge-tls", "--cert", certPath, "--key", keyPath, "--dry-run=client"];
    await cluster.apply(await cluster.kubectlJson(...create), NAMESPACE);
  };
  const hasCertificateOf = async (issuer: string, address: string) => {
    const args = [
      "-m",
      "10",
      "--cacert",
      directory.at(`${issuer}.crt`),
      "--connect-to",
      `::${address}`,
      `https://${HOST}/`,
    ];
    return (await cluster.runInNodeNetwork("curl", args)).code === 0;
  };
  const assertNoFailedRequest = async (act: () => Promise<void>) => {
    await using traffic = await RemoteTraffic.start(cluster, {
      hostname: (await get("service")).spec.clusterIP,
      port: 443,
      tls: { hostname: HOST, caCerts },
      path: "/",
      upstreamPort: UPSTREAM_PORT,
      requestsPerSecond: 100,
    });
    await act();
    await until("1000 requests were sent", async () => (await traffic.snapshot()).requests >= 1_000, POLL_OPTIONS);
    const { failed, failures } = await traffic.stop();
    assert.equal(failed, 0, JSON.stringify(failures));
  };

  await step("the guide's gateway is scaled to its minimum, and serves on every node's port", async () => {
    await applyCertificate("old");
    await kubectl("create", "secret", "generic", "edge-tickets", `--from-literal=ticket.key=${"k".repeat(80)}`);
    await cluster.helm(...buildUpgrade());
    const [{ nodePort }] = (await get("service")).spec.ports;
    for (const { node } of await waitForPods(2)) {
      const address = `10.99.0.${node.at(-1)}:${nodePort}`;
      await until(`${address} serves`, () => hasCertificateOf("old", address), POLL_OPTIONS);
    }
    await kubectl("wait", "--for=jsonpath={.status.disruptionsAllowed}=1", `pdb/${NAME}`, "--timeout=120s");
  });

  await step("a rotation of the Secret reaches the running pods, and no request fails", async () => {
    const pods = await waitForPods(2);
    await assertNoFailedRequest(async () => {
      await applyCertificate("new");
      for (const { name, ip } of pods) {
        await until(`${name} has the new certificate`, () => hasCertificateOf("new", `${ip}:8443`), POLL_OPTIONS);
        await until(`the old epoch in ${name} has exited`, async () => {
          const { services } = JSON.parse(await kubectl("exec", name, "--", "epochd", "status", "--json"));
          return services.envoy.epochs.length === 1;
        }, POLL_OPTIONS);
      }
    });
    assert.deepEqual(await waitForPods(2), pods);
  });

  for (
    const [version, helm, atomic] of [[3, helmPath, "--atomic"], [
      4,
      await installProgram("helm4"),
      "--rollback-on-failure",
    ]] as const
  ) {
    const assertUpgradeFails = async (expected: RegExp, values: string, ...flags: string[]) => {
      const read = async () => [(await get("configmap", `${NAME}-bootstrap`)).data, (await get("deploy")).spec];
      const before = await read();
      const { code, stderr } = await cluster.runInNodeNetwork(helm, [...buildUpgrade(values), ...flags]);
      assert.notEqual(code, 0);
      assert.match(stderr, expected);
      assert.deepEqual(await read(), before);
    };

    await step(`Helm ${version} applies nothing if the bootstrap has a typo`, async () => {
      // The rollback waits for a load balancer, which this cluster lacks.
      const status = { loadBalancer: { ingress: [{ hostname: HOST }] } };
      await kubectl("patch", "service", NAME, "--subresource=status", "-p", JSON.stringify({ status }));
      await assertUpgradeFails(/no such field: 'listners'/, gateway.replace("listeners:", "listners:"), atomic);
    });

    await step(`Helm ${version} names the value that turns off a hook that cannot run`, async () => {
      const withNewSecret = gateway.replace("secret: edge-tickets", "secret: later");
      await assertUpgradeFails(/Secret later does not exist yet.* set validation\.enabled=false/, withNewSecret);
      const unschedulable = "--set=nodeSelector.pool=none,validation.timeout=3s";
      await assertUpgradeFails(/skip-with-validation-enabled-false.*(DeadlineExceeded|Failed)/, gateway, unschedulable);
    });
  }

  // Use the chart's default delay from here on.
  const withDefaultDelay = gateway.replace(/.*pre_drain_delay.*\n/, "");
  await step("an upgrade keeps the number of replicas, and its roll fails no request", async () => {
    await kubectl("scale", "deploy", NAME, "--replicas=3");
    await assertNoFailedRequest(async () => {
      await cluster.helm(...buildUpgrade(withDefaultDelay), "--set=envoy.image.tag=1.40.2");
      assert.equal((await get("deploy")).spec.replicas, 3);
      await kubectl("rollout", "status", `deploy/${NAME}`, "--timeout=180s");
      await waitForPods(3);
    });
  });

  await step("with replicas null the count stays too, and scaling down fails no request", async () => {
    await cluster.helm(
      ...buildUpgrade(withDefaultDelay),
      "--set=envoy.image.tag=1.40.2,autoscaling.enabled=false,replicas=null",
    );
    assert.equal((await get("deploy")).spec.replicas, 3);
    await assertNoFailedRequest(async () => {
      await kubectl("scale", "deploy", NAME, "--replicas=1");
      await waitForPods(1);
    });
  });
});
