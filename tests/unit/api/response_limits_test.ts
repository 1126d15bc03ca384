/**
 * Tests that every HTTP client limits the size of the response that it reads.
 *
 * @module
 */

import assert from "node:assert/strict";
import { KubeConfig } from "@kubernetes/client-node";
import { createApiClient } from "../../../lib/api/client/client.ts";
import { getFromRemoteSupervisor } from "../../../lib/api/client/remote.ts";
import { isApiServerError, Kubernetes } from "../../../lib/operator/kubernetes.ts";
import { hasOpenssl, makeAuthority, makeCertificate } from "../../support/certificates.ts";
import { tempDir } from "../../support/tempdir.ts";

const LOCAL = { hostname: "127.0.0.1", port: 0, onListen() {} };
const CHUNK = new Uint8Array(65_536).fill(32);

function makeEndlessResponse(): Response {
  return new Response(new ReadableStream({ pull: (controller) => controller.enqueue(CHUNK) }));
}

Deno.test("the API client stops reading an endless response or event", async () => {
  await using dir = tempDir();
  await using _server = Deno.serve({ path: dir.at("api.sock"), onListen() {} }, () => makeEndlessResponse());
  const client = createApiClient(dir.at("api.sock"));
  assert.match(JSON.stringify(await client.status()), /"absent".*the response is larger than/);
  const events = await client.events();
  assert.ok(events.kind === "ok");
  assert.deepEqual(await Array.fromAsync(events.value.records), []);
});

Deno.test("the operator stops reading an endless status response from a pod", { ignore: !hasOpenssl }, async () => {
  await using dir = tempDir();
  const authority = Deno.readTextFileSync(makeAuthority(dir).certPath);
  const { certPath, keyPath } = makeCertificate(dir, "pod", { altNames: "DNS:pod" });
  const tls = { cert: Deno.readTextFileSync(certPath), key: Deno.readTextFileSync(keyPath) };
  await using server = Deno.serve({ ...LOCAL, ...tls }, () => makeEndlessResponse());
  const address = { host: "127.0.0.1", port: server.addr.port, serverName: "pod", authority };
  assert.match(
    JSON.stringify(await getFromRemoteSupervisor(address, "/v1/status", 60_000)),
    /"absent".*is larger than 1048576/,
  );
});

Deno.test(
  "the operator stops reading an endless response from the Kubernetes API server",
  { sanitizeResources: false },
  async () => {
    await using server = Deno.serve(LOCAL, () => makeEndlessResponse());
    const config = new KubeConfig();
    const cluster = { name: "test", server: `http://127.0.0.1:${server.addr.port}`, skipTLSVerify: false };
    config.loadFromClusterAndUser(cluster, { name: "test" });
    config.applySecurityAuthentication = () => Promise.resolve();
    await assert.rejects(
      new Kubernetes(config, "edge").listFleets(),
      (error) => isApiServerError(error) && /is larger than/.test(String(error)),
    );
  },
);
