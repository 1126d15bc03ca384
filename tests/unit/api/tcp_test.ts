/**
 * Tests the API's TCP listener with real sockets and certificates. The TLS tests need a Deno version that enforces
 * client certificates.
 *
 * @module
 */
import assert from "node:assert/strict";
import net from "node:net";
import tls from "node:tls";
import { createKey, formatKeysFileLine } from "../../../lib/api/auth/keys.ts";
import { isOlderVersion, minDenoForClientCerts } from "../../../lib/config/rules/api_rules.ts";
import type { FlagValues } from "../../../lib/config/fields/flags.ts";
import { type Certificate, hasOpenssl, makeAuthority, makeCertificate } from "../../support/certificates.ts";
import { freePorts } from "../../support/ports.ts";
import { type TempDir, tempDir } from "../../support/tempdir.ts";
import { until } from "../../support/until.ts";
import { FakeControl } from "./support/fake_control.ts";
import { sendRequest as onSocket, startTestApi, type TestApiServer } from "./support/test_server.ts";

const noTls = !hasOpenssl || isOlderVersion(Deno.version.deno, minDenoForClientCerts);

function registerTestRequiringTls(name: string, fn: () => Promise<void>): void {
  Deno.test({ name, ignore: noTls, fn });
}

interface TcpRequest {
  readonly port: number;
  readonly target?: string;
  readonly method?: string;
  readonly hostHeader?: string;
  readonly key?: string;
  readonly tls?: { readonly ca: string; readonly client?: Certificate };
}

/**
 * Sends one request over TCP or TLS. Resolves to the status and body, or to undefined if the connection closed without
 * a response.
 */
function sendTcpRequest(
  { port, target = "/v1/status", method = "GET", hostHeader = "localhost", key, tls: secure }: TcpRequest,
) {
  return new Promise<{ readonly status: number; readonly body: string } | undefined>((resolve) => {
    const host = "127.0.0.1";
    const socket = secure === undefined ? net.connect({ host, port }) : tls.connect({
      host,
      port,
      servername: "localhost",
      ca: Deno.readTextFileSync(secure.ca),
      ...(secure.client === undefined ? {} : {
        cert: Deno.readTextFileSync(secure.client.certPath),
        key: Deno.readTextFileSync(secure.client.keyPath),
      }),
    });
    let text = "";
    const end = () => {
      const [, status] = /^HTTP\/1\.1 (\d{3})/.exec(text) ?? [];
      resolve(status === undefined ? undefined : { status: Number(status), body: text.split("\r\n\r\n")[1] ?? "" });
      socket.destroy();
    };
    const send = () => {
      const login = key === undefined ? "" : `authorization: Bearer ${key}\r\n`;
      socket.write(`${method} ${target} HTTP/1.1\r\nhost: ${hostHeader}\r\n${login}\r\n`);
    };
    socket.on(secure === undefined ? "connect" : "secureConnect", send);
    socket.on("data", (chunk: Uint8Array) => text += new TextDecoder().decode(chunk));
    socket.on("end", end);
    socket.on("close", end);
    socket.on("error", end);
  });
}

async function fetchHttpStatusCode(call: TcpRequest): Promise<number | undefined> {
  return (await sendTcpRequest(call))?.status;
}

async function startTcpApi(flags: FlagValues, limits = {}): Promise<TestApiServer & { readonly port: number }> {
  const [port] = freePorts(1) as [number];
  const api = await startTestApi({ acceptMs: 5, ...limits }, new FakeControl(), {
    flags: { "api-listen": `127.0.0.1:${port}`, ...flags },
  });
  await until(
    "the TCP listener is up",
    () => api.logged.some((fact) => fact.kind === "api_listening" && fact.path.includes(":")),
  );
  if (flags["api-keys-file"] !== undefined) {
    await until("the API keys are loaded", () => api.logged.some(({ kind }) => kind === "api_credentials_read"));
  }
  return Object.assign(api, { port });
}

function writeKeysFile(dir: TempDir, ...entries: string[]): string {
  return dir.write("keys", `# keys\n${entries.join("\n")}\n`);
}

Deno.test("over TCP, the role of the API key limits what a client may do, and unknown clients get 401", async () => {
  await using dir = tempDir();
  const [read, operate, admin] = (["read", "operate", "admin"] as const).map((role) => createKey(role, role, ""));
  const path = writeKeysFile(dir, ...[read!, operate!, admin!].map(({ entry }) => formatKeysFileLine(entry)));
  await using api = await startTcpApi({ "api-keys-file": path });
  const { port } = api;
  assert.equal(await fetchHttpStatusCode({ port }), 401);
  for (const target of ["/healthz", "/openapi.json", "/nothing"]) {
    assert.equal(await fetchHttpStatusCode({ port, target }), 401);
  }
  assert.equal(await fetchHttpStatusCode({ port, key: "epochd_read_wrong" }), 401);
  assert.equal(await fetchHttpStatusCode({ port, key: read!.key }), 200);
  const restart = { port, method: "POST", target: "/v1/services/edge/restart" };
  const rollback = { port, method: "POST", target: "/v1/rollback" };
  assert.deepEqual(
    await Promise.all([read!, operate!, admin!].map(async ({ key }) => [
      await fetchHttpStatusCode({ ...restart, key }),
      await fetchHttpStatusCode({ ...rollback, key }),
    ])),
    [[403, 403], [202, 403], [202, 404]],
  );
  const denials = api.logged.flatMap((fact) => fact.kind === "api_audit" && fact.status > 400 ? [fact] : []);
  assert.ok(denials.some(({ who, status }) => who === "a client without credentials from 127.0.0.1" && status === 401));
  assert.ok(denials.some(({ who }) => who === "an unknown key from 127.0.0.1"));
  assert.ok(denials.some(({ who, status }) => who === "key read from 127.0.0.1" && status === 403));
  assert.ok(!JSON.stringify(api.logged).includes(admin!.key.slice(-20)), "the log must not contain a key");
});

Deno.test("API keys are reloaded on change: an invalid file is ignored and a deleted file revokes all keys", async () => {
  await using dir = tempDir();
  const [one, two] = [createKey("one", "read", ""), createKey("two", "read", "")];
  const path = writeKeysFile(dir, formatKeysFileLine(one.entry));
  await using api = await startTcpApi({ "api-keys-file": path });
  const fetchStatusWithBothKeys = async () => [
    await fetchHttpStatusCode({ port: api.port, key: one.key }),
    await fetchHttpStatusCode({ port: api.port, key: two.key }),
  ];
  assert.deepEqual(await fetchStatusWithBothKeys(), [200, 401]);
  writeKeysFile(dir, "nonsense");
  await until(
    "the invalid keys file is logged",
    () => api.logged.some(({ kind }) => kind === "api_credentials_failed"),
  );
  assert.deepEqual(await fetchStatusWithBothKeys(), [200, 401]);
  writeKeysFile(dir, formatKeysFileLine(two.entry));
  await until("the second key is accepted", async () => (await fetchStatusWithBothKeys())[1] === 200);
  assert.deepEqual(await fetchStatusWithBothKeys(), [401, 200]);
  Deno.removeSync(path);
  await until("the second key is revoked", async () => (await fetchStatusWithBothKeys())[1] === 401);
});

registerTestRequiringTls(
  "with a client CA, only certificates that it signed are accepted, and their names determine the role",
  async () => {
    await using dir = tempDir();
    const ca = makeAuthority(dir);
    const server = makeCertificate(dir, "server", { altNames: "DNS:localhost" });
    const ops = makeCertificate(dir, "ops", { subject: "/O=ops/CN=alice" });
    const ci = makeCertificate(dir, "ci", { altNames: "URI:spiffe://x/ci" });
    const stranger = makeCertificate(dir, "stranger");
    makeAuthority(dir, "rogue");
    const forged = makeCertificate(dir, "forged", { subject: "/O=ops/CN=alice", issuer: "rogue" });
    await using api = await startTcpApi({
      "api-tls-cert": server.certPath,
      "api-tls-key": server.keyPath,
      "api-client-ca": ca.certPath,
      "api-client-role": ["admin:CN=alice,O=ops", "operate:URI:spiffe://x/ci"],
    });
    const fetchStatusAs = (client?: Certificate, more: Partial<TcpRequest> = {}) =>
      fetchHttpStatusCode({ port: api.port, tls: { ca: ca.certPath, client }, ...more });
    assert.equal(await fetchStatusAs(ops), 200);
    assert.equal(await fetchStatusAs(ops, { method: "POST", target: "/v1/rollback" }), 404);
    assert.equal(await fetchStatusAs(ci), 200);
    assert.equal(await fetchStatusAs(ci, { method: "POST", target: "/v1/rollback" }), 403);
    assert.equal(await fetchStatusAs(stranger), 401);
    assert.equal(await fetchStatusAs(undefined), undefined, "a client without a certificate must not get a response");
    assert.equal(await fetchStatusAs(forged), undefined, "a certificate from another CA must not get a response");
    assert.equal(
      await fetchHttpStatusCode({ port: api.port }),
      undefined,
      "a plaintext request must not get a response",
    );
    const audit = api.logged.flatMap((fact) => fact.kind === "api_audit" ? [fact.who] : []);
    assert.ok(audit.includes("certificate O=ops,CN=alice from 127.0.0.1"), audit.join());
    assert.ok(audit.includes("certificate CN=stranger without a role from 127.0.0.1"), audit.join());
  },
);

registerTestRequiringTls("a changed server certificate is loaded only once it matches the private key", async () => {
  await using dir = tempDir();
  const ca = makeAuthority(dir);
  const server = makeCertificate(dir, "server", { altNames: "DNS:localhost" });
  const { key, entry } = createKey("a", "read", "");
  await using api = await startTcpApi({
    "api-tls-cert": server.certPath,
    "api-tls-key": server.keyPath,
    "api-keys-file": writeKeysFile(dir, formatKeysFileLine(entry)),
  });
  const call = { port: api.port, key, tls: { ca: ca.certPath } };
  assert.equal(await fetchHttpStatusCode(call), 200);
  const next = makeAuthority(dir, "next");
  const other = makeCertificate(dir, "other", { altNames: "DNS:localhost", issuer: "next" });
  Deno.copyFileSync(other.certPath, server.certPath);
  await until(
    "the mismatched certificate is logged",
    () => api.logged.some((fact) => fact.kind === "api_credentials_failed"),
  );
  assert.equal(await fetchHttpStatusCode(call), 200);
  Deno.copyFileSync(other.keyPath, server.keyPath);
  await until(
    "the new certificate is served",
    async () => await fetchHttpStatusCode({ ...call, tls: { ca: next.certPath } }) === 200,
  );
  assert.equal(await fetchHttpStatusCode(call), undefined);
});

Deno.test("api.listen retries a port that is in use while the unix socket keeps serving", async () => {
  await using dir = tempDir();
  const { key, entry } = createKey("a", "read", "");
  const path = writeKeysFile(dir, formatKeysFileLine(entry));
  const [port] = freePorts(1) as [number];
  const holder = Deno.listen({ hostname: "127.0.0.1", port });
  await using api = await startTestApi({}, new FakeControl(), {
    flags: { "api-listen": `127.0.0.1:${port}`, "api-keys-file": path },
  });
  await until("the busy port is logged", () => api.logged.some(({ kind }) => kind === "api_listen_retrying"));
  assert.equal((await onSocket(api.path, "GET", "/readyz")).status, 200);
  holder.close();
  await until("the API listens on the port", async () => await fetchHttpStatusCode({ port, key }) === 200);
  assert.equal(
    api.logged.filter(({ kind }) => kind === "api_listen_retrying").length,
    1,
    "the busy port must be logged only once",
  );
});

registerTestRequiringTls(
  "garbage, incomplete handshakes and idle TLS clients are disconnected without blocking the unix socket",
  async () => {
    await using dir = tempDir();
    const ca = makeAuthority(dir);
    const server = makeCertificate(dir, "server", { altNames: "DNS:localhost" });
    const { key, entry } = createKey("a", "read", "");
    await using api = await startTcpApi({
      "api-tls-cert": server.certPath,
      "api-tls-key": server.keyPath,
      "api-keys-file": writeKeysFile(dir, formatKeysFileLine(entry)),
    }, { connections: 8, requestMs: 300 });
    const idle = await Promise.all(Array.from({ length: 100 }, async (_, i) => {
      const connection = await Deno.connect({ hostname: "127.0.0.1", port: api.port }).catch(() => undefined);
      if (i % 3 === 0) await connection?.write(new TextEncoder().encode("\x16\x03\x01\x02")).catch(() => {});
      if (i % 3 === 1) await connection?.write(crypto.getRandomValues(new Uint8Array(500))).catch(() => {});
      return connection;
    }));
    // Retry, because on a busy machine the 300 ms timeout may expire before the server has read a complete request.
    await until("the unix socket responds", async () => (await onSocket(api.path, "GET", "/healthz")).status === 200);
    const ended = idle.map(async (connection) => {
      if (connection === undefined) return;
      const buffer = new Uint8Array(100);
      for (let count: number | null = 0; count !== null;) count = await connection.read(buffer).catch(() => null);
      connection.close();
    });
    await Promise.all(ended);
    await until(
      "a valid TLS client is served again",
      async () => await fetchHttpStatusCode({ port: api.port, key, tls: { ca: ca.certPath } }) === 200,
    );
    assert.deepEqual(api.logged.filter(({ kind }) => kind === "bug"), []);
  },
);

registerTestRequiringTls(
  "over TCP, only an admin can push a binary, and the body of any other client is not read",
  async () => {
    await using dir = tempDir();
    const [operator, admin] = [createKey("operator", "operate", ""), createKey("boss", "admin", "")];
    const authority = makeAuthority(dir);
    const server = makeCertificate(dir, "server", { altNames: "DNS:localhost" });
    const keys = {
      "api-keys-file": writeKeysFile(dir, formatKeysFileLine(operator.entry), formatKeysFileLine(admin.entry)),
    };
    const content = new Uint8Array(3_000_000).map((_, at) => at % 251);
    for (const secure of [false, true]) {
      const files = { "api-tls-cert": server.certPath, "api-tls-key": server.keyPath };
      await using api = await startTcpApi(secure ? { ...keys, ...files } : keys);
      const client = Deno.createHttpClient({ caCerts: [Deno.readTextFileSync(authority.certPath)] });
      const put = async (key: string | undefined, body: BodyInit) => {
        const url = `${secure ? "https://localhost" : "http://127.0.0.1"}:${api.port}/v1/services/envoy/binary`;
        const headers: Record<string, string> = key === undefined ? {} : { authorization: `Bearer ${key}` };
        const response = await fetch(url, { method: "PUT", headers, body, client });
        return [response.status, await response.text()] as const;
      };
      assert.equal((await put(undefined, content))[0], 401);
      assert.equal((await put(operator.key, content))[0], 403);
      assert.deepEqual(api.binaries.pushed, []);
      assert.equal((await put(admin.key, content))[0], 202);
      // A stream has no known length, so fetch uses chunked encoding.
      const stream = new Blob([content]).stream();
      assert.equal((await put(admin.key, stream))[0], 202);
      for (const { bytes } of api.binaries.pushed) assert.deepEqual(bytes, content);
      assert.equal(api.binaries.pushed.length, 2);
      client.close();
    }
  },
);

Deno.test("metrics.listen serves only metrics, in plaintext and without authentication", async () => {
  const [port] = freePorts(1) as [number];
  await using api = await startTestApi({}, new FakeControl(), { flags: { "metrics-listen": `127.0.0.1:${port}` } });
  await until("the metrics listener is up", () => api.logged.some(({ kind }) => kind === "metrics_listening"));
  assert.deepEqual(await sendTcpRequest({ port, target: "/metrics?x=1" }), { status: 200, body: "epochd_ready 1\n" });
  assert.deepEqual(await sendTcpRequest({ port, target: "/metrics", method: "HEAD" }), { status: 200, body: "" });
  for (const target of ["/", "/v1/status", "/metrics/", "/healthz", "/v1/config"]) {
    assert.equal(await fetchHttpStatusCode({ port, target }), 404, target);
  }
  for (const method of ["POST", "PUT", "DELETE", "OPTIONS", "TRACE"]) {
    assert.equal(await fetchHttpStatusCode({ port, method, target: "/metrics" }), 405, method);
  }
  assert.equal(await fetchHttpStatusCode({ port, method: "POST", target: "/v1/services/edge/restart" }), 404);
  const rebound = { port, target: "/metrics", hostHeader: `evil.example:${port}` };
  assert.equal(await fetchHttpStatusCode(rebound), 403, "a DNS rebinding request must be rejected");
  assert.deepEqual(api.control.triggers, []);
  await api.close();
  assert.equal(
    await fetchHttpStatusCode({ port, target: "/metrics" }),
    undefined,
    "the metrics listener must close with the API",
  );
});

Deno.test("metrics.listen retries a port that is in use while the unix socket keeps serving", async () => {
  const [port] = freePorts(1) as [number];
  const holder = Deno.listen({ hostname: "127.0.0.1", port });
  await using api = await startTestApi({}, new FakeControl(), { flags: { "metrics-listen": `127.0.0.1:${port}` } });
  await until("the busy port is logged", () => api.logged.some(({ kind }) => kind === "metrics_listen_retrying"));
  assert.equal((await onSocket(api.path, "GET", "/readyz")).status, 200);
  holder.close();
  await until(
    "the metrics listener has the port",
    async () => await fetchHttpStatusCode({ port, target: "/metrics" }) === 200,
  );
});
