/**
 * Tests the relay between a TCP client and Deno's TLS server, using real sockets.
 *
 * @module
 */
import assert from "node:assert/strict";
import { listenOnTlsForApiKeyClients } from "../../../lib/api/listeners/keys_tls_listener.ts";
import type { Connection } from "../../../lib/http/connection.ts";
import { computePerPortDescriptorLimits } from "../../../lib/http/descriptors.ts";
import { hasOpenssl, makeAuthority, makeCertificate } from "../../support/certificates.ts";
import { freePort } from "../../support/ports.ts";
import { tempDir } from "../../support/tempdir.ts";
import { pause, until } from "../../support/until.ts";

async function startTlsServer(
  onConnection: (connection: Connection) => void,
  limits = computePerPortDescriptorLimits(64),
) {
  const dir = tempDir();
  const caCerts = [Deno.readTextFileSync(makeAuthority(dir).certPath)];
  const { certPath, keyPath } = makeCertificate(dir, "server", { altNames: "IP:127.0.0.1" });
  const address = { kind: "tcp", host: "127.0.0.1", port: freePort() } as const;
  const logged: string[] = [];
  const to = { limits, isFull: () => false, onConnection };
  const listening = listenOnTlsForApiKeyClients(address, { certPath, keyPath }, ({ kind }) => logged.push(kind), to);
  await until("the server is listening", () => logged.includes("api_listening"));
  return {
    connect: () => Deno.connectTls({ hostname: address.host, port: address.port, caCerts }),
    async [Symbol.asyncDispose]() {
      listening.close();
      await dir[Symbol.asyncDispose]();
    },
  };
}

/**
 * Serves a response of `bytes` bytes over TLS and returns how many of them the client received.
 *
 * The client awaits `beforeRead` before each read. The server closes the connection after writing the response and then
 * calls `afterClose`.
 */
async function sendTlsResponseAndCountReceivedBytes(
  bytes: number,
  afterClose: () => void,
  beforeRead: () => Promise<void>,
): Promise<number> {
  await using server = await startTlsServer(async (connection) => {
    await connection.read(new Uint8Array(1));
    const response = new Uint8Array(bytes);
    for (let sent = 0; sent < bytes;) sent += await connection.write(response.subarray(sent));
    connection.close();
    afterClose();
  });
  using client = await server.connect();
  await client.write(new Uint8Array(1));
  const buffer = new Uint8Array(65_536);
  for (let sum = 0;;) {
    await beforeRead();
    const count = await client.read(buffer).catch(() => null);
    if (count === null) return sum;
    sum += count;
  }
}

Deno.test(
  "TLS with API keys: clients over the relay limit are disconnected until a relay is free",
  { ignore: !hasOpenssl },
  async () => {
    const holdUntilClosed = (connection: Connection) =>
      connection.read(new Uint8Array(1)).catch(() => {}).then(() => connection.close());
    await using server = await startTlsServer(holdUntilClosed, { ...computePerPortDescriptorLimits(64), relays: 1 });
    const completeHandshake = async () => {
      using client = await server.connect();
      await client.handshake();
      return true;
    };
    {
      using first = await server.connect();
      await first.handshake();
      await assert.rejects(completeHandshake);
    }
    await until("a relay is free", () => completeHandshake().catch(() => false));
  },
);

Deno.test(
  "TLS with API keys: a client that pauses for a second still receives all of a large response",
  { ignore: !hasOpenssl },
  async () => {
    let paused: Promise<void> | undefined;
    // Until the server closes the connection, the client reads more slowly than the server writes, so all buffers fill
    // up.
    assert.equal(
      await sendTlsResponseAndCountReceivedBytes(12e6, () => paused = pause(1_000), () => paused ?? pause(1)),
      12e6,
    );
  },
);

Deno.test(
  "TLS with API keys: the response is delivered even if epochd gets no CPU time for a second",
  { ignore: !hasOpenssl },
  async () => {
    const blockEventLoop = () => Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 1_000);
    assert.equal(await sendTlsResponseAndCountReceivedBytes(100, blockEventLoop, () => Promise.resolve()), 100);
  },
);
