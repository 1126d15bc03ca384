// Clients that reset, stay or don't read. The sockets are made by hand: a write that outlives its close needs Deno 2.6.10.
import assert from "node:assert/strict";
import { acceptAll } from "../../../lib/api/listeners/accept_loop.ts";
import { listenOnTcp } from "../../../lib/api/listeners/tcp_listener.ts";
import { computePortLimits, fitConnectionLimit } from "../../../lib/http/descriptors.ts";
import { TcpConnections } from "../../../lib/http/tcp_connections.ts";
import { freePort } from "../../support/ports.ts";
import { pause, until } from "../../support/until.ts";

const never = new Promise<never>(() => {});
const byte = new Uint8Array(1);

function socket(hostname: string, written: Promise<number>, close = () => {}): Deno.TcpConn {
  const made = { remoteAddr: { hostname }, read: () => never, write: () => written, closeWrite: () => never, close };
  return made as unknown as Deno.TcpConn;
}

Deno.test("accept loop: it does not pause for clients that have reset, but for a lack of descriptors", async () => {
  let calls = 0;
  const accept = () =>
    Promise.reject(++calls <= 50 ? new Deno.errors.NotConnected() : new Error("Too many open files"));
  const turn = pause(0);
  const listening = acceptAll({ accept, close() {} }, () => {});
  await turn;
  listening.close();
  assert.equal(calls, 51);
});

Deno.test("TCP connections: of a hundred clients that stay after their answer only the last 16 linger", async () => {
  const connections = new TcpConnections(computePortLimits(64));
  const closed: number[] = [];
  for (let at = 0; at < 100; at++) {
    const connection = connections.wrapSocket(socket("10.0.0.1", Promise.resolve(1), () => void closed.push(at)));
    await connection.write(byte);
    connection.close();
  }
  assert.deepEqual(closed, [...Array(84).keys()]);
  await until("all are closed", () => closed.length === 100);
});

Deno.test("TCP connections: writes that outlive their close keep their address out, then all, until they end", async () => {
  const connections = new TcpConnections(computePortLimits(64));
  const written = Promise.withResolvers<number>();
  const stick = (address: string) => {
    for (let count = 0; count < 8; count++) {
      assert.ok(connections.hasRoomFor(address));
      const connection = connections.wrapSocket(socket(address, written.promise));
      void connection.write(byte);
      connection.close();
    }
    assert.ok(!connections.hasRoomFor(address));
  };
  ["10.0.0.1", "10.0.0.2", "10.0.0.3", "10.0.0.4"].forEach(stick);
  assert.ok(!connections.hasRoomFor("10.0.0.5"));
  written.resolve(1);
  await until("there is room", () => connections.hasRoomFor("10.0.0.1"));
});

Deno.test("TCP listener: it closes a client for whose address there is no room", async () => {
  const address = { kind: "tcp", host: "127.0.0.1", port: freePort() } as const;
  const listening = listenOnTcp(address, () => {}, {
    bounds: { ...computePortLimits(64), stuckOfAddress: 0 },
    isFull: () => false,
    take: (connection) => void connection.write(byte),
  });
  try {
    using client = await Deno.connect({ hostname: address.host, port: address.port });
    assert.equal(await client.read(byte), null);
  } finally {
    listening.close();
  }
});

Deno.test("descriptors: full listeners leave 128 under each limit from 180 on, and 960 allow all connections", () => {
  for (let limit = 180; limit <= 1_024; limit++) {
    const connections = fitConnectionLimit(64, `Max open files ${limit} 4096 files`);
    const { relays, lingering, stuck } = computePortLimits(connections);
    const [socket, metrics, tls] = [
      2 * connections,
      2 * connections + lingering + stuck,
      3 * relays + lingering + stuck,
    ];
    assert.ok(limit - socket - metrics - tls >= 128, `limit ${limit}`);
    assert.equal(connections === 64, limit >= 960);
  }
});
