import assert from "node:assert/strict";
import { findKey, parseKeysFile } from "../../../lib/api/auth/keys.ts";
import { getFromRemoteSupervisor } from "../../../lib/api/client/remote.ts";
import { generateServerCertificate } from "../../../lib/operator/certificates.ts";
import { GeneratedCredentials, readTrustedCertificates } from "../../../lib/operator/credentials.ts";
import type { SecretData } from "../../../lib/operator/kubernetes.ts";
import { tempDir } from "../../support/tempdir.ts";

const SERVER_NAME = "edge.edge.svc";

/** A Secret that only one writer can fill, and the operator replicas that use it. */
class FakeSecret {
  data: SecretData = {};
  version = 1;
  error: unknown;
  nowMs = 0;
  readonly events: string[] = [];

  readSecret() {
    if (this.error !== undefined) return Promise.reject(this.error);
    return Promise.resolve(this.data);
  }

  fillSecret(_name: string, data: SecretData) {
    if (Object.keys(this.data).length > 0) return Promise.reject({ code: 409 });
    this.data = data;
    this.version++;
    return Promise.resolve();
  }

  startReplica(): GeneratedCredentials {
    const log = (fact: { kind: string; problem?: string }) => void this.events.push(fact.problem ?? fact.kind);
    return new GeneratedCredentials(this, "edge", SERVER_NAME, log, () => this.nowMs);
  }
}

/** Serves TLS with `cert` and `key`, and returns whether the operator's client accepts that server. */
async function canConnect(cert: string, key: string, authority?: string, serverName = SERVER_NAME): Promise<boolean> {
  await using server = Deno.serve({ hostname: "127.0.0.1", port: 0, cert, key, onListen() {} }, () => Response.json(1));
  const address = { host: "127.0.0.1", port: server.addr.port, serverName, authority };
  return (await getFromRemoteSupervisor(address, "/", 60_000)).kind === "ok";
}

Deno.test("a generated certificate is valid only with its CA and for its name", async () => {
  const { ca, certificate, privateKey } = await generateServerCertificate(SERVER_NAME);
  assert.ok(await canConnect(certificate, privateKey, ca));
  assert.ok(!await canConnect(certificate, privateKey, ca, "other.edge.svc"));
  assert.ok(!await canConnect(certificate, privateKey, (await generateServerCertificate(SERVER_NAME)).ca));
});

Deno.test("two replicas that start together use the same credentials, with a key of role read", async () => {
  const secret = new FakeSecret();
  const replicas = [secret.startReplica(), secret.startReplica()];
  assert.deepEqual(await Promise.all(replicas.map((replica) => replica.refresh())), [true, true]);
  assert.deepEqual(secret.events, ["credentials_generated"]);
  for (const { current } of replicas) {
    assert.deepEqual([current?.ca, current?.key], [secret.data["ca.crt"], secret.data.key]);
  }
  const keys = parseKeysFile(secret.data.keys!);
  assert.equal(keys.kind === "parsed" && findKey(keys.entries, secret.data.key!)?.role, "read");
});

Deno.test("a restarted operator keeps the credentials", async () => {
  const secret = new FakeSecret();
  await secret.startReplica().refresh();
  const before = secret.data;
  assert.ok(await secret.startReplica().refresh());
  assert.equal(secret.data, before);
});

Deno.test("a Secret that was emptied gets new credentials", async () => {
  const secret = new FakeSecret();
  const replica = secret.startReplica();
  await replica.refresh();
  const before = secret.data.key;
  secret.data = {};
  secret.nowMs += 10_000;
  await replica.refresh();
  assert.notEqual(replica.current?.key, before);
  assert.equal(replica.current?.key, secret.data.key);
});

Deno.test("an incomplete Secret is reported once and not overwritten", async () => {
  const secret = new FakeSecret();
  secret.data = { "tls.crt": "a", "tls.key": "b", keys: "c" };
  const replica = secret.startReplica();
  assert.deepEqual([await replica.refresh(), await replica.refresh()], [false, false]);
  assert.deepEqual(secret.events, ["it lacks ca.crt, key; delete it to generate new credentials"]);
  assert.equal(secret.version, 1);
});

Deno.test("an unreadable Secret is reported, and the previous credentials stay in use", async () => {
  const secret = new FakeSecret();
  const replica = secret.startReplica();
  await replica.refresh();
  secret.error = { code: 403, body: { message: "forbidden" } };
  secret.nowMs += 10_000;
  assert.ok(await replica.refresh());
  assert.deepEqual([secret.events.at(-1), replica.current?.key], ["forbidden", secret.data.key]);
});

Deno.test("the CA file is trusted if it exists, and otherwise a chain that includes its issuer", async () => {
  await using directory = tempDir();
  const { ca, certificate, privateKey } = await generateServerCertificate(SERVER_NAME);
  const files = { apiCa: directory.at("ca.crt"), apiCert: directory.write("tls.crt", certificate + ca) };
  assert.ok(await canConnect(certificate + ca, privateKey, readTrustedCertificates(files)));
  directory.write("ca.crt", ca);
  assert.equal(readTrustedCertificates(files), ca);
});

Deno.test("a certificate that cannot be verified without a CA file is refused with the reason", async () => {
  await using directory = tempDir();
  const { ca, certificate } = await generateServerCertificate(SERVER_NAME);
  const files = { apiCa: directory.at("ca.crt"), apiCert: directory.at("tls.crt") };
  assert.throws(() => readTrustedCertificates(files), /--api-cert .*tls\.crt: /);
  for (
    const [content, expected] of [
      [certificate, /its issuer \(CN=epochd-operator CA\) is missing; add it to the Secret as ca\.crt/],
      [ca, /it has CA:TRUE/],
      ["text", /it is not a PEM certificate/],
    ] as const
  ) {
    directory.write("tls.crt", content);
    assert.throws(() => readTrustedCertificates(files), expected);
  }
});
