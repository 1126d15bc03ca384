/**
 * A stolen API key must not be able to disable signature checks, outlive its revocation or lock out others.
 *
 * @module
 */
import assert from "node:assert/strict";
import net from "node:net";
import { freeBaseId } from "../support/envoy/base_ids.ts";
import { envoyPath } from "../support/envoy/envoys.ts";
import { createSigner } from "../support/minisign.ts";
import { until, within } from "../support/until.ts";
import { runEpochd } from "../support/epochd.ts";
import { createFixture } from "../integration/fixture.ts";
import { formatRequest, type RequestOptions, sendRawRequest, sendRequest, startWithApiKeys } from "./api_fixture.ts";

Deno.test("an admin key cannot disable or bypass signature checks for pushed binaries", async () => {
  await using fixture = createFixture();
  const { publicKey } = createSigner();
  const configPath = fixture.directory.write(
    "epochd.yaml",
    JSON.stringify({
      services: {
        envoy: {
          envoy_path: envoyPath(),
          envoy_config: fixture.bootstrapPath,
          base_id: freeBaseId(),
          state_dir: fixture.directory.at("state"),
          binary_dir: fixture.directory.at("slots"),
        },
      },
    }),
  );
  const { epochd, port, keys } = await startWithApiKeys(fixture, { configPath });
  const patch = async (fields: unknown, path = "/v1/config/services/envoy") => {
    const headers = { "content-type": "application/merge-patch+json" };
    const { status, body } = await sendRequest({ port }, `PATCH ${path}?persist=false`, {
      key: keys.admin,
      headers,
      body: JSON.stringify(fields),
    });
    return [status, body] as const;
  };
  // Its rollback would change Envoy's flags.
  assert.equal((await patch({ envoy_args: ["--service-zone", "b"] }))[0], 202);
  await epochd.waitForEvent("handoff_live");
  assert.equal((await patch({ binary_public_keys: [publicKey] }))[0], 200, "enabling signature checks must be allowed");
  const other = {
    envoy_path: envoyPath(),
    envoy_config: fixture.bootstrapPath,
    base_id: freeBaseId(),
    state_dir: fixture.directory.at("other"),
  };
  const attacks: readonly (readonly [unknown, string?])[] = [
    [{ binary_public_keys: null }],
    [{ binary_public_keys: [createSigner().publicKey] }],
    [{ envoy_path: "/bin/sh" }],
    [{ envoy_config: "/proc/self/environ" }],
    [{ envoy_args: ["--config-yaml", "{}"] }],
    [{ services: { other } }, "/v1/config"],
    [{ services: { envoy: null, other } }, "/v1/config"],
  ];
  for (const [fields, path] of attacks) {
    const [status, body] = await patch(fields, path);
    assert.deepEqual([status, /requires signatures/.test(body)], [409, true], `${JSON.stringify(fields)}: ${body}`);
  }
  const back = await sendRequest({ port }, "POST /v1/rollback", { key: keys.admin });
  assert.deepEqual([back.status, /requires signatures/.test(back.body)], [409, true], back.body);
  const pushed = await sendRequest({ port }, "PUT /v1/services/envoy/binary", { key: keys.admin, body: "\x7fELF" });
  assert.deepEqual([pushed.status, /signature_missing/.test(pushed.body)], [422, true], pushed.body);
  assert.equal((await patch({ live_timeout: "50s" }))[0], 200, "other settings must stay writable");
});

Deno.test("a setting that points to a FIFO or /dev/zero is rejected without blocking the API", async () => {
  await using fixture = createFixture();
  const { port, keys } = await startWithApiKeys(fixture);
  const fifo = fixture.directory.at("fifo");
  assert.ok(new Deno.Command("mkfifo", { args: [fifo] }).outputSync().success);
  const headers = { "content-type": "application/merge-patch+json" };
  for (const path of [fifo, "/dev/zero"]) {
    const body = JSON.stringify({ binary_public_keys: [path] });
    const request = sendRequest({ port }, "PATCH /v1/config/services/envoy?dry_run=true", {
      key: keys.admin,
      headers,
      body,
    });
    const { status, body: responseBody } = await within(`a response for ${path}`, request);
    assert.deepEqual([status, /is not a regular file/.test(responseBody)], [422, true], responseBody);
  }
  assert.equal((await sendRequest({ port }, "GET /healthz", { key: keys.read })).status, 200);
});

interface Stream {
  readonly opened: Promise<string>;
  readonly ended: Promise<void>;
  close(): void;
}

function openEventStream(port: number, options: RequestOptions, line = "GET /v1/events"): Stream {
  const socket = net.connect({ host: "127.0.0.1", port });
  const ended = new Promise<void>((resolve) => socket.on("close", () => resolve()));
  const opened = new Promise<string>((resolve) => {
    let text = "";
    socket.on("data", (chunk: Uint8Array) => {
      text += new TextDecoder().decode(chunk);
      if (text.includes("\r\n\r\n")) resolve(text.split("\r\n")[0]!);
    });
  });
  socket.on("connect", () => socket.write(formatRequest(line, options)));
  socket.on("end", () => socket.destroy());
  socket.on("error", () => {});
  return { opened, ended, close: () => socket.destroy() };
}

Deno.test("revoking a key closes its event streams but not those of other keys", async () => {
  await using fixture = createFixture();
  const { epochd, port, keys, keysFile } = await startWithApiKeys(fixture);
  const [gone, stays] = [openEventStream(port, { key: keys.read }), openEventStream(port, { key: keys.admin })];
  for (const { opened } of [gone, stays]) assert.match(await within("the stream's response headers", opened), / 200 /);
  const revoked = await runEpochd(["key", "revoke", "read", "--file", keysFile]);
  assert.equal(revoked.code, 0, revoked.stderr);
  await within("the revoked key's stream to close", gone.ended);
  let isOver = false;
  void stays.ended.then(() => isOver = true);
  assert.equal((await sendRequest({ port }, "GET /healthz", { key: keys.admin })).status, 200);
  assert.equal(isOver, false);
  stays.close();
  assert.ok(epochd.pid > 0);
});

Deno.test("one key cannot use up the event streams available to other keys and to the unix socket", async () => {
  await using fixture = createFixture();
  const { epochd, port, keys } = await startWithApiKeys(fixture);
  const streams = Array.from({ length: 40 }, () => openEventStream(port, { key: keys.read }));
  const heads = await Promise.all(streams.map(({ opened }) => within("a response", opened)));
  assert.equal(heads.filter((line) => / 200 /.test(line)).length, 16, "one key may use half of the listener's streams");
  const other = openEventStream(port, { key: keys.operate });
  assert.match(await within("the response to another key's stream request", other.opened), / 200 /);
  const restarted = await epochd.command("restart", "--wait");
  assert.equal(restarted.code, 0, restarted.stderr);
  for (const { close } of [...streams, other]) close();
  await until("the closed streams no longer count against the limit", async () => {
    const again = openEventStream(port, { key: keys.read });
    const line = await within("a response", again.opened);
    again.close();
    return / 200 /.test(line);
  });
});

Deno.test("a slow binary upload does not hold up a rollback", async () => {
  await using fixture = createFixture();
  const { epochd, port, keys } = await startWithApiKeys(fixture, {
    extraArguments: ["--binary-dir", fixture.directory.at("slots")],
  });
  assert.equal((await epochd.command("push", envoyPath("1.39.3"), "--wait")).code, 0);
  const socket = net.connect({ host: "127.0.0.1", port });
  socket.on("error", () => {});
  const headers = { "content-length": "100000000" };
  socket.write(formatRequest("PUT /v1/services/envoy/binary", { key: keys.admin, headers }));
  const trickle = setInterval(() => socket.write("x"), 20);
  try {
    const hasPartialUpload = () =>
      [...Deno.readDirSync(fixture.directory.at("slots/envoy"))].some(({ name }) => /incoming/.test(name));
    await until("the upload has started", hasPartialUpload);
    const { code, stderr } = await epochd.command("rollback", "--to", "installed", "--wait");
    assert.equal(code, 0, stderr);
    assert.match(JSON.stringify(await epochd.status()), /"version":"1\.40\.2"/);
  } finally {
    clearInterval(trickle);
    socket.destroy();
  }
});

Deno.test("a foreign Host header (DNS rebinding) is rejected on the unix socket and on plaintext TCP", async () => {
  await using fixture = createFixture();
  const { epochd, port, keys } = await startWithApiKeys(fixture);
  for (const line of ["GET /v1/config", "GET /", "GET /nothing", "POST /v1/services/envoy/restart", "GET /healthz"]) {
    for (const to of [{ path: epochd.apiSocket }, { port }]) {
      const { status, body } = await sendRequest(to, line, { key: keys.admin, host: "evil.example:9902" });
      assert.deepEqual([status, /host_not_allowed|host not allowed/.test(body)], [403, true], `${line}: ${body}`);
    }
  }
  for (const host of ["localhost", "localhost:9902", "127.0.0.1:1", "[::1]:9902", "epochd"]) {
    assert.equal((await sendRequest({ path: epochd.apiSocket }, "GET /v1/config", { host })).status, 200, host);
  }
  assert.equal((await sendRawRequest({ path: epochd.apiSocket }, "GET /healthz HTTP/1.0\r\n\r\n")).status, 200);
});
