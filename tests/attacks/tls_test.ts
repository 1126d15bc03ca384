/**
 * Attacks on the TLS API: session resumption after the client CA changes, and half-open connections.
 *
 * @module
 */
import assert from "node:assert/strict";
import net from "node:net";
import tls from "node:tls";
import { hasOpenssl, makeAuthority, makeCertificate } from "../support/certificates.ts";
import { freePort } from "../support/ports.ts";
import { until, within } from "../support/until.ts";
import { createFixture } from "../integration/fixture.ts";
import { openFileCount } from "../support/system/procfs.ts";
import { type MtlsApi, startWithMtlsApi } from "./api_fixture.ts";

const ignore = !hasOpenssl;

/**
 * Sends one request with `openssl s_client`. With `save`, it presents a certificate and saves the TLS session to that
 * file. With `resume`, it resumes the saved session without a certificate.
 */
async function requestWithOpenssl(
  { port, alice }: MtlsApi,
  session: { readonly save?: string; readonly resume?: string },
) {
  const child = new Deno.Command("openssl", {
    args: [
      ...["s_client", "-connect", `127.0.0.1:${port}`, "-servername", "localhost", "-ign_eof"],
      ...(session.save === undefined
        ? []
        : ["-cert", alice.certPath, "-key", alice.keyPath, "-sess_out", session.save]),
      ...(session.resume === undefined ? [] : ["-sess_in", session.resume]),
    ],
    stdin: "piped",
    stdout: "piped",
    stderr: "null",
  }).spawn();
  const writer = child.stdin.getWriter();
  await writer.write(new TextEncoder().encode("GET /v1/status HTTP/1.1\r\nhost: localhost\r\n\r\n")).catch(() => {});
  const { stdout } = await within("openssl's exit", child.output());
  await writer.close().catch(() => {});
  const text = new TextDecoder().decode(stdout);
  return { status: Number(/HTTP\/1\.1 (\d{3})/.exec(text)?.[1] ?? 0), isResumed: /^Reused, /m.test(text) };
}

Deno.test({
  name: "replacing the client CA invalidates saved TLS sessions and closes open streams",
  ignore,
  fn: async () => {
    await using fixture = createFixture();
    const api = await startWithMtlsApi(fixture);
    const save = fixture.directory.at("session");
    assert.deepEqual(await requestWithOpenssl(api, { save }), { status: 200, isResumed: false });
    assert.deepEqual(
      await requestWithOpenssl(api, { resume: save }),
      { status: 200, isResumed: true },
      "resumption must work before the CA changes",
    );
    const { port, alice } = api;
    const pair = { cert: Deno.readTextFileSync(alice.certPath), key: Deno.readTextFileSync(alice.keyPath) };
    const stream = tls.connect({ host: "127.0.0.1", port, servername: "localhost", ca: api.serverCa, ...pair });
    const ended = new Promise<void>((resolve) => stream.on("close", () => resolve()));
    const begun = new Promise<void>((resolve) => stream.once("data", () => resolve()));
    stream.on("error", () => {});
    stream.on("end", () => stream.destroy());
    stream.on("secureConnect", () => stream.write("GET /v1/events HTTP/1.1\r\nhost: localhost\r\n\r\n"));
    await within("the first data on the event stream", begun);
    const next = makeAuthority(fixture.directory, "next");
    Deno.copyFileSync(next.certPath, api.caPath);
    await api.epochd.waitForEvent("api_credentials_read", ({ what }) => what === "certificates");
    await within("the stream authenticated by the old CA to close", ended);
    assert.equal((await requestWithOpenssl(api, { resume: save })).status, 0, "a resumed session must be rejected");
    assert.equal(
      (await requestWithOpenssl(api, { save: fixture.directory.at("other") })).status,
      0,
      "a full handshake with the old certificate must be rejected",
    );
    const fresh = makeCertificate(fixture.directory, "fresh", { subject: "/CN=alice", issuer: "next" });
    const saved = fixture.directory.at("fresh-session");
    assert.equal((await requestWithOpenssl({ ...api, alice: fresh }, { save: saved })).status, 200);
    assert.deepEqual(await requestWithOpenssl(api, { resume: saved }), { status: 200, isResumed: true });
  },
});

Deno.test({
  name: "a half-open connection times out even if another client uses the same source port from another address",
  ignore,
  fn: async () => {
    await using fixture = createFixture();
    const api = await startWithMtlsApi(fixture);
    const { port, alice, epochd } = api;
    const pair = { cert: Deno.readTextFileSync(alice.certPath), key: Deno.readTextFileSync(alice.keyPath) };
    const before = openFileCount(epochd.pid);
    const halfOpen: net.Socket[] = [];
    for (let i = 0; i < 20; i++) {
      const localPort = freePort();
      const one = net.connect({ host: "127.0.0.1", port, localAddress: "127.0.0.1", localPort });
      one.on("error", () => {});
      halfOpen.push(one);
      await until("the half-open connection is established", () => one.readyState === "open");
      const other = net.connect({ host: "127.0.0.1", port, localAddress: "127.0.0.2", localPort });
      const secure = tls.connect({ socket: other, servername: "localhost", ca: api.serverCa, ...pair });
      secure.on("error", () => {});
      await within("the TLS handshake", new Promise<void>((resolve) => secure.on("secureConnect", () => resolve())));
      secure.destroy();
      other.destroy();
    }
    await until("epochd has closed the half-open connections", () => openFileCount(epochd.pid) <= before + 2);
    for (const socket of halfOpen) socket.destroy();
  },
});

Deno.test({
  name: "800 half-open connections neither exhaust file descriptors nor lock out other clients",
  ignore,
  fn: async () => {
    await using fixture = createFixture();
    const api = await startWithMtlsApi(fixture);
    const { epochd } = api;
    const sockets = Array.from({ length: 800 }, (_, i) => {
      const localAddress = `127.0.0.${2 + i % 3}`;
      const socket = net.connect({ host: "127.0.0.1", port: api.port, localAddress });
      socket.on("error", () => {});
      return socket;
    });
    assert.equal((await requestWithOpenssl(api, { save: fixture.directory.at("session") })).status, 200);
    assert.ok(openFileCount(epochd.pid) < 400);
    for (const socket of sockets) socket.destroy();
  },
});
