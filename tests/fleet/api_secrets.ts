import assert from "node:assert/strict";
import { join } from "node:path";
import { distDir } from "../../tools/compile.ts";
import type { Cluster } from "../cluster/support/cluster.ts";
import { makeAuthority, makeCertificate } from "../support/certificates.ts";
import { tempDir } from "../support/tempdir.ts";

const SERVER_NAME = "epochd.edge.example";

/**
 * Creates the Secrets (TLS certificate and API keys) that the operator needs to query the pods. Returns the chart
 * values that reference them.
 */
export async function createApiSecrets(cluster: Cluster, namespace: string): Promise<Readonly<Record<string, string>>> {
  await using directory = tempDir();
  const ca = makeAuthority(directory);
  const server = makeCertificate(directory, "server", { altNames: `DNS:${SERVER_NAME}` });
  const keys = directory.at("keys");
  const { success, stdout, stderr } = await new Deno.Command(join(distDir, "epochd"), {
    args: ["key", "create", "operator", "--role", "read", "--file", keys],
  }).output();
  assert.ok(success, new TextDecoder().decode(stderr));
  const create = async (name: string, ...from: string[]) =>
    await cluster.kubectl("-n", namespace, "create", "secret", "generic", name, ...from);
  const files = { "tls.crt": server.certPath, "tls.key": server.keyPath, "ca.crt": ca.certPath };
  await create("api-tls", ...Object.entries(files).map(([name, path]) => `--from-file=${name}=${path}`));
  await create("api-keys", `--from-file=keys=${keys}`);
  await create("operator-key", `--from-literal=key=${new TextDecoder().decode(stdout).trim()}`);
  return {
    "metrics.tls.secretName": "api-tls",
    "metrics.keys.secretName": "api-keys",
    "operator.api.serverName": SERVER_NAME,
    "operator.api.key.secretName": "operator-key",
  };
}
