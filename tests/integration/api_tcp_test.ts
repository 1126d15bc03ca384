/**
 * Tests the API and the metrics listener over TCP: authentication, audit log, hostile clients, TLS support.
 *
 * @module
 */
import assert from "node:assert/strict";
import { compile } from "../../tools/compile.ts";
import { hasOpenssl, makeAuthority, makeCertificate } from "../support/certificates.ts";
import { runEpochd } from "../support/epochd.ts";
import { freePorts } from "../support/ports.ts";
import { until, within } from "../support/until.ts";
import { callApi } from "./config/config_fixture.ts";
import { assertNoFailures, createFixture, findEvents, waitForHandoff } from "./fixture.ts";

Deno.test("the compiled epochd refuses --api-client-ca exactly if its runtime cannot verify client certificates", async () => {
  await compile();
  await using fixture = createFixture();
  const { deno } = JSON.parse((await runEpochd(["version", "--json"], "dist")).stdout);
  // No client roles are given, so epochd exits with 2 on every runtime before it starts anything.
  const { code, stderr } = await runEpochd([
    ...["run", "--envoy-config", fixture.bootstrapPath, "--envoy-path", "/bin/true", "--api-listen", "127.0.0.1:9"],
    ...["--api-client-ca", "/ca", "--api-tls-cert", "/c", "--api-tls-key", "/k"],
  ], "dist");
  assert.equal(code, 2);
  const refusal = /--api-client-ca \/ca: expected Deno 2\.7\.14 or newer for client certificates/;
  assert.equal(refusal.test(stderr), deno !== Deno.version.deno, stderr);
});

async function fetchHttpStatus(port: number, key: string): Promise<number | undefined> {
  try {
    const connection = await Deno.connect({ hostname: "127.0.0.1", port });
    const login = key === "" ? "" : `authorization: Bearer ${key}\r\n`;
    await connection.write(new TextEncoder().encode(`GET /v1/status HTTP/1.1\r\nhost: localhost\r\n${login}\r\n`));
    const [, status] = /^HTTP\/1\.1 (\d{3})/.exec(await new Response(connection.readable).text()) ?? [];
    return status === undefined ? undefined : Number(status);
  } catch {
    return undefined;
  }
}

async function createApiKey(file: string): Promise<string> {
  const { code, stdout, stderr } = await runEpochd(["key", "create", "test", "--role", "read", "--file", file]);
  assert.equal(code, 0, stderr);
  return stdout.trim();
}

Deno.test(
  "idle, half-open and garbage API clients delay neither a handoff nor a shutdown",
  async () => {
    await using fixture = createFixture();
    const [port] = freePorts(1) as [number];
    const keys = fixture.directory.at("keys");
    const key = await createApiKey(keys);
    const epochd = await fixture.start({
      drainTimeMs: 1_000,
      parentShutdownTimeMs: 2_000,
      extraArguments: ["--api-listen", `127.0.0.1:${port}`, "--api-keys-file", keys],
    });
    await epochd.waitForEvent("api_listening", ({ path }) => String(path).endsWith(`:${port}`));
    const traffic = fixture.startTraffic();
    const noise = [
      "",
      "GET /v1/status HTT",
      "PUT /v1/config HTTP/1.1\r\ncontent-length: 100000\r\n\r\n{",
      "\x00\xff\x16\x03garbage\r\n\r\n",
      "GET /v1/events HTTP/1.1\r\n\r\n",
    ];
    const open: Deno.Conn[] = [];
    for (let i = 0; i < 300; i++) {
      const to = i % 2 === 0
        ? Deno.connect({ hostname: "127.0.0.1", port })
        : Deno.connect({ transport: "unix", path: epochd.apiSocket });
      const connection = await (to as Promise<Deno.Conn>).catch(() => undefined);
      if (connection === undefined) continue;
      open.push(connection);
      await connection.write(new TextEncoder().encode(noise[i % noise.length])).catch(() => {});
    }
    epochd.signal("SIGHUP");
    await waitForHandoff(epochd, 1, "done");
    assertNoFailures(await traffic.stop());
    await until("a client with a key gets a response again", async () => await fetchHttpStatus(port, key) === 200);
    assert.equal(await fetchHttpStatus(port, ""), 401);
    assert.deepEqual(findEvents(epochd, "bug"), []);
    epochd.signal("SIGTERM");
    assert.equal((await within("epochd's exit", epochd.exit)).code, 0);
    for (const connection of open) connection.close();
  },
);

Deno.test(
  "a supervisor whose API port is in use becomes ready and binds the port once it is free",
  async () => {
    await using first = createFixture();
    await using second = createFixture();
    const [port] = freePorts(1) as [number];
    const keys = first.directory.at("keys");
    const key = await createApiKey(keys);
    const extraArguments = ["--api-listen", `127.0.0.1:${port}`, "--api-keys-file", keys];
    const old = await first.start({ extraArguments });
    await old.waitForEvent("api_listening", ({ path }) => String(path).endsWith(`:${port}`));
    const fresh = await second.start({ extraArguments });
    await fresh.waitForEvent("api_listen_retrying");
    await fresh.waitForEvent("ready_changed", ({ ready }) => ready === true);
    assert.equal((await callApi(fresh, "GET", "/readyz")).status, 200);
    assert.equal(await fetchHttpStatus(port, key), 200);
    old.signal("SIGTERM");
    assert.equal((await within("the first supervisor's exit", old.exit)).code, 0);
    await fresh.waitForEvent("api_listening", ({ path }) => String(path).endsWith(`:${port}`));
    assert.equal(await fetchHttpStatus(port, key), 200);
  },
);

Deno.test("the audit log records TCP requests by key name, including rejected ones", async () => {
  await using fixture = createFixture();
  const [port] = freePorts(1) as [number];
  const keys = fixture.directory.at("keys");
  const key = await createApiKey(keys);
  const epochd = await fixture.start({
    extraArguments: ["--api-listen", `127.0.0.1:${port}`, "--api-keys-file", keys],
  });
  await epochd.waitForEvent("api_credentials_read");
  await epochd.waitForEvent("api_listening", ({ path }) => String(path).endsWith(`:${port}`));
  const connection = await Deno.connect({ hostname: "127.0.0.1", port });
  const lines = ["POST /v1/services/envoy/restart HTTP/1.1", "host: localhost", `authorization: Bearer ${key}`];
  await connection.write(new TextEncoder().encode(`${lines.join("\r\n")}\r\n\r\n`));
  assert.match(await new Response(connection.readable).text(), /^HTTP\/1\.1 403/);
  await epochd.waitForEvent("api_audit", ({ who, status }) => who === "key test from 127.0.0.1" && status === 403);
  assert.equal(await fetchHttpStatus(port, `${key}x`), 401);
  await epochd.waitForEvent("api_audit", ({ who }) => who === "an unknown key from 127.0.0.1");
  assert.ok(!JSON.stringify(epochd.log.events).includes(key.slice(-30)), "the log must not contain the key");
});

Deno.test("compiled: metrics.listen serves handoff metrics over plain HTTP and does not expose the config API", async () => {
  await compile();
  await using fixture = createFixture();
  const [port] = freePorts(1) as [number];
  const epochd = await fixture.start({
    program: "dist",
    drainTimeMs: 1_000,
    parentShutdownTimeMs: 2_000,
    extraArguments: ["--metrics-listen", `127.0.0.1:${port}`],
  });
  await epochd.waitForEvent("metrics_listening");
  assert.equal((await epochd.command("restart", "--wait")).code, 0);
  const metrics = await (await fetch(`http://127.0.0.1:${port}/metrics`)).text();
  assert.match(metrics, /^epochd_handoffs_total\{service="envoy",source="api",result="live"\} 1$/m);
  const put = await fetch(`http://127.0.0.1:${port}/v1/config`, { method: "PUT" });
  assert.equal(put.status, 404);
  await put.body?.cancel();
});

// Regression test: node:net in Deno 2.6.10 stops accepting after 513 connections.
Deno.test(
  "compiled: the TLS API and metrics.listen each serve 600 connections in a row without leaking descriptors",
  { ignore: !hasOpenssl },
  async () => {
    await compile();
    await using fixture = createFixture();
    const [apiPort, metricsPort] = freePorts(2) as [number, number];
    const keys = fixture.directory.at("keys");
    const headers = { authorization: `Bearer ${await createApiKey(keys)}` };
    using client = Deno.createHttpClient({
      caCerts: [Deno.readTextFileSync(makeAuthority(fixture.directory).certPath)],
    });
    const { certPath, keyPath } = makeCertificate(fixture.directory, "server", { altNames: "IP:127.0.0.1" });
    const epochd = await fixture.start({
      program: "dist",
      extraArguments: [
        ...["--api-listen", `127.0.0.1:${apiPort}`, "--metrics-listen", `127.0.0.1:${metricsPort}`],
        ...["--api-keys-file", keys, "--api-tls-cert", certPath, "--api-tls-key", keyPath],
      ],
    });
    await epochd.waitForEvent("metrics_listening");
    await epochd.waitForEvent("api_credentials_read");
    await epochd.waitForEvent("api_listening", ({ path }) => String(path).endsWith(`:${apiPort}`));
    for (const url of [`https://127.0.0.1:${apiPort}/v1/status`, `http://127.0.0.1:${metricsPort}/metrics`]) {
      for (let round = 0; round < 600; round++) {
        const response = await fetch(url, { headers, client });
        assert.equal(response.status, 200, await response.text());
      }
    }
    assert.deepEqual(
      [...findEvents(epochd, "api_listen_retrying"), ...findEvents(epochd, "metrics_listen_retrying")],
      [],
    );
    await until("the connections are closed", () => [...Deno.readDirSync(`/proc/${epochd.pid}/fd`)].length < 60);
  },
);
