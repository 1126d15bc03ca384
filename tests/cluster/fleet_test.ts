/**
 * Tests installing a fleet with the one command that `make cluster-up` prints, and its credentials.
 *
 * @module
 */
import assert from "node:assert/strict";
import { sha256 } from "../../lib/base/content.ts";
import { makeAuthority, makeCertificate } from "../support/certificates.ts";
import { until, type UntilOptions } from "../support/until.ts";
import { clusterTest, NAMESPACE } from "./support/fixture.ts";
import { listPods, onlyPod } from "./support/pods.ts";
import { chartDir, FLEET_VALUES_PATH, LISTEN_PORT } from "./support/release.ts";

const NAME = "edge-epochd";
const ENVOY_PODS = "app.kubernetes.io/name=epochd";
const OPERATOR_PODS = "app.kubernetes.io/name=epochd-operator";
const WAIT_OPTIONS: UntilOptions = { timeoutMs: 180_000, everyMs: 500 };
/** These only shorten the test. */
const SHORT_TIMES = "settings.probation=2s,settings.drain_time=1s,settings.concurrency=1";

await clusterTest("one command installs a fleet", { level: "restricted" }, async ({ cluster, directory, step }) => {
  const kubectl = (...args: string[]) => cluster.kubectl("-n", NAMESPACE, ...args);
  const get = (...args: string[]) => cluster.kubectlJson("-n", NAMESPACE, "get", ...args);
  const install = (...more: string[]) =>
    cluster.helm(
      ...["upgrade", "--install", "edge", chartDir, "-n", NAMESPACE, "-f", FLEET_VALUES_PATH],
      ...["--set", SHORT_TIMES, ...more],
    );
  const readBootstrap = async (): Promise<string> => (await get("configmap", `${NAME}-bootstrap`)).data["envoy.yaml"];
  const readCredentials = async () => (await get("secret", `${NAME}-credentials`)).data;

  /** Waits until the operator has seen the release's bootstrap through the pod's API, and published it for new pods. */
  const waitForRollout = async () => {
    const bootstrap = await readBootstrap();
    await kubectl("wait", "--for=condition=Ready", `envoyfleet/${NAME}`, "--timeout=180s");
    await until("the bootstrap is proven and published", async () => {
      const { status } = await get("envoyfleet", NAME);
      const { data } = await get("configmap", `${NAME}-approved`);
      return status.proven?.bootstrap === sha256(bootstrap) && data?.["envoy.yaml"] === bootstrap;
    }, WAIT_OPTIONS);
  };
  const requestEnvoy = async () => {
    const { ip } = await onlyPod(cluster, NAMESPACE, ENVOY_PODS);
    return (await cluster.runInNodeNetwork("curl", ["-sS", "--max-time", "30", `http://${ip}:${LISTEN_PORT}/`])).stdout;
  };

  await step("the fleet becomes Ready with generated credentials", async () => {
    await install();
    await waitForRollout();
    assert.match(await requestEnvoy(), /^Envoy serves/);
  });

  await step("an upgrade that restarts the operators keeps the credentials and rolls out a bootstrap", async () => {
    const [credentials, { uid }] = [await readCredentials(), await onlyPod(cluster, NAMESPACE, ENVOY_PODS)];
    const path = directory.write("second.yaml", (await readBootstrap()).replace("Envoy serves", "second"));
    await install("--set-file", `envoy.bootstrap=${path}`, "--set", "operator.resources.requests.cpu=10m");
    await kubectl("rollout", "status", `deploy/${NAME}-operator`, "--timeout=180s");
    await waitForRollout();
    assert.match(await requestEnvoy(), /^second/);
    assert.equal((await onlyPod(cluster, NAMESPACE, ENVOY_PODS)).uid, uid);
    assert.deepEqual(await readCredentials(), credentials);
  });

  const ca = makeAuthority(directory);
  const { certPath, keyPath } = makeCertificate(directory, "api", { altNames: "DNS:api.example" });

  await step("a TLS Secret that lacks the issuer's certificate makes the operator exit with the reason", async () => {
    await cluster.helm("uninstall", "edge", "-n", NAMESPACE);
    await until(
      "all pods are gone",
      async () => (await listPods(cluster, NAMESPACE, "edge")).length === 0,
      WAIT_OPTIONS,
    );
    await kubectl("wait", "--for=delete", `secret/${NAME}-credentials`, `configmap/${NAME}-approved`, "--timeout=120s");
    await kubectl("create", "secret", "tls", "own", "--cert", certPath, "--key", keyPath);
    await install("--set", "metrics.tls.secretName=own,operator.api.serverName=api.example,operator.replicas=1");
    const { exitCode, message } = await until("the operator has exited", async () => {
      const { items } = await get("pods", "-l", OPERATOR_PODS);
      return items[0]?.status.containerStatuses?.[0].lastState.terminated;
    }, WAIT_OPTIONS);
    assert.equal(exitCode, 2);
    assert.match(message, /^error: .* its issuer \(CN=ca\) is missing; add it to the Secret as ca\.crt[^\n]*\n$/);
  });

  // Publishing a bootstrap after a reinstall also needs the workaround for Kubernetes issue 130887.
  await step("the reinstalled fleet works with a full chain from `kubectl create secret tls`", async () => {
    const chain = directory.write("chain.crt", Deno.readTextFileSync(certPath) + Deno.readTextFileSync(ca.certPath));
    await kubectl("delete", "secret", "own");
    await kubectl("create", "secret", "tls", "own", "--cert", chain, "--key", keyPath);
    await waitForRollout();
    assert.match(await requestEnvoy(), /^Envoy serves/);
  });
});
