/**
 * Tests the limits on TCP clients that reset, linger or do not read.
 *
 * The sockets are fakes, because a real write stays pending after close only on Deno 2.6.10.
 *
 * @module
 */
import assert from "node:assert/strict";
import { startAcceptLoop } from "../../../lib/api/listeners/accept_loop.ts";
import { listenOnTcp } from "../../../lib/api/listeners/tcp_listener.ts";
import { capConnectionsToOpenFileLimit, computePerPortDescriptorLimits } from "../../../lib/http/descriptors.ts";
import { TcpConnections } from "../../../lib/http/tcp_connections.ts";
import { freePort } from "../../support/ports.ts";
import { pause, until } from "../../support/until.ts";

const never = new Promise<never>(() => {});
const byte = new Uint8Array(1);

function makeFakeSocket(hostname: string, written: Promise<number>, close = () => {}): Deno.TcpConn {
  const made = { remoteAddr: { hostname }, read: () => never, write: () => written, closeWrite: () => never, close };
  return made as unknown as Deno.TcpConn;
}

Deno.test("the accept loop backs off when it runs out of file descriptors, but not after a client reset", async () => {
  let calls = 0;
  const accept = () =>
    Promise.reject(++calls <= 50 ? new Deno.errors.NotConnected() : new Error("Too many open files"));
  const nextTick = pause(0);
  const listening = startAcceptLoop({ accept, close() {} }, () => {});
  await nextTick;
  listening.close();
  assert.equal(calls, 51);
});

Deno.test("at most 16 TCP connections linger after their response", async () => {
  const connections = new TcpConnections(computePerPortDescriptorLimits(64));
  const closed: number[] = [];
  for (let at = 0; at < 100; at++) {
    const connection = connections.wrapWithGracefulClose(
      makeFakeSocket("10.0.0.1", Promise.resolve(1), () => void closed.push(at)),
    );
    await connection.write(byte);
    connection.close();
  }
  assert.deepEqual(closed, [...Array(84).keys()]);
  await until("all connections are closed", () => closed.length === 100);
});

Deno.test("writes that are still pending after close block new connections, first from their address and then from all", async () => {
  const connections = new TcpConnections(computePerPortDescriptorLimits(64));
  const written = Promise.withResolvers<number>();
  const fillWithStuckWrites = (address: string) => {
    for (let count = 0; count < 8; count++) {
      assert.ok(connections.isUnderStuckSocketLimit(address));
      const connection = connections.wrapWithGracefulClose(makeFakeSocket(address, written.promise));
      void connection.write(byte);
      connection.close();
    }
    assert.ok(!connections.isUnderStuckSocketLimit(address));
  };
  ["10.0.0.1", "10.0.0.2", "10.0.0.3", "10.0.0.4"].forEach(fillWithStuckWrites);
  assert.ok(!connections.isUnderStuckSocketLimit("10.0.0.5"));
  written.resolve(1);
  await until("the address is accepted again", () => connections.isUnderStuckSocketLimit("10.0.0.1"));
});

Deno.test("the TCP listener closes a connection whose address is over its limit", async () => {
  const address = { kind: "tcp", host: "127.0.0.1", port: freePort() } as const;
  const listening = listenOnTcp(address, () => {}, {
    limits: { ...computePerPortDescriptorLimits(64), stuckOfAddress: 0 },
    isFull: () => false,
    onConnection: (connection) => void connection.write(byte),
  });
  try {
    using client = await Deno.connect({ hostname: address.host, port: address.port });
    assert.equal(await client.read(byte), null);
  } finally {
    listening.close();
  }
});

Deno.test("the connection limits leave 128 file descriptors free for every RLIMIT_NOFILE from 180 up", () => {
  for (let limit = 180; limit <= 1_024; limit++) {
    const connections = capConnectionsToOpenFileLimit(64, `Max open files ${limit} 4096 files`);
    const { relays, lingering, stuck } = computePerPortDescriptorLimits(connections);
    const [socket, metrics, tls] = [
      2 * connections,
      2 * connections + lingering + stuck,
      3 * relays + lingering + stuck,
    ];
    assert.ok(limit - socket - metrics - tls >= 128, `limit ${limit}`);
    assert.equal(connections === 64, limit >= 960);
  }
});
