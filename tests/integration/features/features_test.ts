/**
 * Hot restarts one Envoy that uses many common bootstrap features, with traffic on every listener.
 *
 * @module
 */
import assert from "node:assert/strict";
import { stringify } from "yaml";
import { hasOpenssl, makeAuthority, makeCertificate } from "../../support/certificates.ts";
import { ENVOY_VERSIONS, envoyPath } from "../../support/envoy/envoys.ts";
import { freePort, freePorts } from "../../support/ports.ts";
import { until } from "../../support/until.ts";
import { createFixture, findEvents } from "../fixture.ts";
import { buildListenersForEnvoyFeatures, WASM } from "./bootstrap.ts";
import { Clients, type Report } from "./clients.ts";

const SECRET = "type.googleapis.com/envoy.extensions.transport_sockets.tls.v3.Secret";
const hasIpv6 = await Deno.stat("/proc/net/if_inet6").then(() => canListen("::1"), () => false);

for (const version of ENVOY_VERSIONS) {
  Deno.test({
    name: `Envoy ${version} hot restarts without failures for all listener types, filters, certificates and sinks${
      hasOpenssl ? "" : " (openssl is missing)"
    }`,
    ignore: !hasOpenssl,
    async fn() {
      await using network = await createNetworkNamespace();
      const adminPath = `/tmp/epd-${crypto.randomUUID().slice(0, 8)}.sock`;
      const changes: ((bootstrap: Record<string, unknown>) => void)[] = [];
      await using fixture = createFixture({
        bootstrap: { adminPath, change: (bootstrap) => changes.forEach((one) => one(bootstrap)) },
      });
      const { directory } = fixture;
      makeAuthority(directory);
      const { certPath, keyPath } = makeCertificate(directory, "server");
      const buildSecret = (name: string, value: object) => ({ "@type": SECRET, name, ...value });
      const buildGenericSecret = (name: string) =>
        buildSecret(name, { generic_secret: { secret: { inline_string: "for tests" } } });
      const pair = { certificate_chain: { filename: certPath }, private_key: { filename: keyPath } };
      directory.write(
        "secrets/server.yaml",
        stringify({ resources: [buildSecret("server", { tls_certificate: pair })] }),
      );
      for (const name of ["token", "hmac"]) {
        directory.write(`${name}.yaml`, stringify({ resources: [buildGenericSecret(name)] }));
      }
      directory.write("runtime/all/some/key", "1");
      Deno.writeFileSync(directory.at("filter.wasm"), WASM);
      const { change, targets, otherNetworkTargets } = buildListenersForEnvoyFeatures({
        directory: directory.path,
        ports: freePorts(20),
        deadPort: freePort(),
        hasIpv6,
        hasWasm: version !== "1.38.3",
        otherNetwork: network && `/proc/${network.pid}/ns/net`,
      });
      changes.push(change);
      fixture.editBootstrap({});

      const epochd = await fixture.start({
        envoyPath: envoyPath(version),
        drainTimeMs: 1_000,
        parentShutdownTimeMs: 2_000,
      });
      const startClients = () => [
        new Clients(targets),
        ...(network === undefined ? [] : [new Clients(otherNetworkTargets, network.pid)]),
      ];
      await using clients = new AsyncDisposableStack();
      const across = startClients().map((one) => clients.use(one));
      epochd.signal("SIGHUP");
      await epochd.waitForEvent("handoff_done");
      // These clients reach only the new epoch.
      const afterwards = startClients().map((one) => clients.use(one));
      for (const group of [across, afterwards]) {
        const report: Report = Object.assign({}, ...await Promise.all(group.map((one) => one.stop())));
        assert.equal(
          Object.keys(report).length,
          targets.length + (network === undefined ? 0 : otherNetworkTargets.length),
        );
        const failed = Object.entries(report).filter(([, { failures }]) => failures.length > 0);
        assert.deepEqual(Object.fromEntries(failed), {});
      }
      assert.deepEqual(findEvents(epochd, "handoff_failed", "successor_incomplete", "successor_unchecked"), []);
    },
  });
}

interface Network extends AsyncDisposable {
  readonly pid: number;
}

/** Starts a process in a new network namespace with loopback up. Returns undefined if this user may not do that. */
async function createNetworkNamespace(): Promise<Network | undefined> {
  if (Deno.uid() !== 0) return undefined;
  const child = new Deno.Command("unshare", {
    args: ["--net", "sh", "-c", "ip link set lo up && echo up && exec sleep infinity"],
    stdin: "null",
    stdout: "piped",
    stderr: "null",
  }).spawn();
  let isUp = false;
  let hasEnded = false;
  void child.stdout.pipeTo(new WritableStream({ write: () => void (isUp = true) }));
  const ended = child.status.then(() => void (hasEnded = true));
  await until("the network namespace is ready", () => isUp || hasEnded);
  if (hasEnded) return undefined;
  return {
    pid: child.pid,
    async [Symbol.asyncDispose]() {
      child.kill("SIGKILL");
      await ended;
    },
  };
}

function canListen(hostname: string): boolean {
  try {
    Deno.listen({ hostname, port: 0 }).close();
    return true;
  } catch {
    return false;
  }
}
