/**
 * Hostile files and requests must not freeze epochd, bypass its limits or be ignored silently.
 *
 * @module
 */
import assert from "node:assert/strict";
import { epochdCommand, runEpochd } from "../support/epochd.ts";
import { until, within } from "../support/until.ts";
import { createFixture, withWrapper } from "../integration/fixture.ts";
import { sendRequest, startWithApiKeys } from "./api_fixture.ts";

Deno.test("an epochd.yaml with thousands of keys is rejected in linear time, listing the first 50 problems", async () => {
  await using fixture = createFixture();
  const fields = Array.from({ length: 14_000 }, (_, i) => `    field${i}: 1\n`).join("");
  const many = fixture.directory.write("many.yaml", `services:\n  a:\n${fields}`);
  const wide = fixture.directory.write("wide.yaml", `services:\n  a: {${"k".repeat(200_000)}: 1}\n`);
  const large = fixture.directory.write("large.yaml", `# ${"x".repeat(300_000)}\n`);
  const validateConfig = async (file: string) => {
    // Limit `config validate` to 20 s of CPU, 12 times its normal cost. A quadratic implementation took 25 s.
    const limited = withWrapper(["sh", "-c", 'ulimit -t 20; exec "$@"', "sh"], epochdCommand());
    const { code, stdout, stderr } = await runEpochd(["config", "validate", file], limited);
    assert.notEqual(code, 0);
    return stdout + stderr;
  };
  // These services match the schema, but their bootstrap files do not exist.
  const services = Array.from({ length: 3_000 }, (_, i) => `  a${i}: {envoy_config: /no/such, base_id: ${i}}\n`).join(
    "",
  );
  const missing = await validateConfig(fixture.directory.write("missing.yaml", `services:\n${services}`));
  assert.match(missing, /services\.a0\.envoy_config[\s\S]*the first 50 of \d{4} problems/);
  assert.equal(missing.trim().split("\n").length, 51);
  assert.match(await validateConfig(many), /field0[\s\S]*the first 50 of 14001 problems/);
  assert.match(await validateConfig(wide), /unknown field/);
  assert.match(await validateConfig(large), /is larger than 262144 bytes/);
});

Deno.test("a header with 12,000 spaces from an unauthenticated client does not block the event loop", async () => {
  await using fixture = createFixture();
  const { port, keys } = await startWithApiKeys(fixture);
  for (const end of ["", "x", "\x01"]) {
    // A cubic-time parser took 85 s for 4,000 spaces.
    const headers = { x: `${" ".repeat(12_000)}${end}` };
    const { status } = await within("a response", sendRequest({ port }, "GET /v1/status", { headers }));
    assert.equal(status, end === "\x01" ? 400 : 401);
  }
  assert.equal((await sendRequest({ port }, "GET /v1/status", { key: keys.read })).status, 200);
});

Deno.test("body size limits apply to the normalised path, and paths with a fragment or backslash are rejected", async () => {
  await using fixture = createFixture();
  const { epochd, port, keys } = await startWithApiKeys(fixture);
  const body = "x".repeat(300_000);
  const large = { key: keys.admin, body, headers: { "content-type": "application/json" } };
  assert.equal((await sendRequest({ port }, "PUT /v1/config", large)).status, 413);
  for (const path of ["/v1/services/../config", "/v1/services/%2e%2e/%63onfig"]) {
    const { status } = await sendRequest({ port }, `PUT ${path}`, large);
    assert.equal(status, 413, `${path} is the same path as /v1/config`);
  }
  for (const path of ["/v1/services/..\\config#/binary", "/v1/services/x/../../config#/binary", "/v1\\config"]) {
    assert.equal((await sendRequest({ port }, `PUT ${path}`, large)).status, 400, path);
  }
  // This resolves to /v1/binary, which is not an upload route, so the normal body size limit applies.
  assert.equal((await sendRequest({ port }, "PUT /v1/services/../binary", large)).status, 413);
  assert.equal(
    (await sendRequest({ port }, "PUT /v1/services/%2e%2E/binary", { key: keys.admin, body: "x" })).status,
    404,
  );
  assert.equal((await sendRequest({ port }, "GET /v1/%73tatus", { key: keys.read })).status, 200);
  assert.equal((await sendRequest({ port }, "GET /v1/%ff", { key: keys.read })).status, 400);
  assert.equal((await sendRequest({ path: epochd.apiSocket }, "GET /v1/services/../status")).status, 200);
});

Deno.test("__proto__ is rejected as a key in epochd.yaml and in the API", async () => {
  await using fixture = createFixture();
  const file = fixture.directory.write("epochd.yaml", "services:\n  __proto__: {envoy_config: /etc/hostname}\n");
  const validated = await runEpochd(["config", "validate", file]);
  assert.notEqual(validated.code, 0);
  assert.match(validated.stdout + validated.stderr, /services\.__proto__: __proto__ is not allowed as a key/);
  const { epochd } = await startWithApiKeys(fixture);
  const to = { path: epochd.apiSocket };
  for (const body of ['{"services":{"__proto__":{"drain_time":"3s"}}}', '{"__proto__":{"x":1}}']) {
    const headers = { "content-type": "application/merge-patch+json" };
    const { status, body: responseBody } = await sendRequest(to, "PATCH /v1/config", { body, headers });
    assert.deepEqual([status, /__proto__ is not allowed as a key/.test(responseBody)], [422, true], responseBody);
  }
});

Deno.test("a world-writable keys file is ignored and the previous keys stay in effect", async () => {
  await using fixture = createFixture();
  const { epochd, port, keys, keysFile } = await startWithApiKeys(fixture);
  Deno.chmodSync(keysFile, 0o666);
  Deno.writeTextFileSync(keysFile, Deno.readTextFileSync(keysFile).replace(/^read read /m, "read admin "));
  await epochd.waitForEvent("api_credentials_failed", ({ problem }) => /mode is 0666/.test(String(problem)));
  const restart = { key: keys.read };
  assert.equal((await sendRequest({ port }, "POST /v1/rollback", restart)).status, 403);
  Deno.chmodSync(keysFile, 0o600);
  Deno.writeTextFileSync(keysFile, `${Deno.readTextFileSync(keysFile)}# fixed\n`);
  await until(
    "the keys file is reloaded",
    async () => (await sendRequest({ port }, "POST /v1/rollback", restart)).status !== 403,
  );
});
