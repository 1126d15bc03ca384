/**
 * Tests how epochd-relay forwards the admin address, with a test that plays both the client and Envoy's private admin.
 *
 * @module
 */
import assert from "node:assert/strict";
import { Buffer } from "node:buffer";
import { randomBytes } from "node:crypto";
import { requestAdminListener, sendRelayRequest } from "../../../lib/adapters/relay/relay_client.ts";
import { libc, SOCK_STREAM } from "../../../lib/adapters/system/libc.ts";
import { cpuTimeMs } from "../../support/system/procfs.ts";
import { UnixSocket } from "../../support/system/unix_socket.ts";
import { pause, until, within } from "../../support/until.ts";
import {
  assertSameBytes,
  commitHandoff,
  REPLIES,
  REQUESTS,
  ScriptedChain,
  type ScriptedEnvoy,
} from "./scripted_envoy.ts";

/** Scripted Envoys that share one admin address. */
function createAdminChain() {
  const cleanup = new AsyncDisposableStack();
  const chain = cleanup.use(new ScriptedChain());
  const path = chain.stateDir.at("public");
  const listener = cleanup.use(UnixSocket.bind(path, SOCK_STREAM));
  return {
    listener,
    connect: () => Deno.connect({ transport: "unix", path }),
    async add() {
      const envoy = await chain.add({ adminListener: listener.fd });
      const admin = cleanup.use(Deno.listen({ transport: "unix", path: `${envoy.directory.path}/admin` }));
      return { ...envoy, accept: () => within("the relay connects to the private admin", admin.accept()) };
    },
    [Symbol.asyncDispose]: () => cleanup.disposeAsync(),
  };
}

async function assertPasses(from: Deno.Conn, to: Deno.Conn): Promise<void> {
  const [sent, received] = [Uint8Array.from(randomBytes(8)), new Uint8Array(8)];
  await from.write(sent);
  await within("the forwarded bytes", to.read(received));
  assertSameBytes(received, sent);
}

async function writeAndShutDown(connection: Deno.Conn, bytes: Uint8Array): Promise<void> {
  for (let at = 0; at < bytes.length;) at += await connection.write(bytes.subarray(at));
  await connection.closeWrite();
}

async function readToEnd(connection: Deno.Conn): Promise<Uint8Array> {
  const [chunks, buffer] = [[] as Uint8Array[], new Uint8Array(10_000)];
  for (let count; (count = await connection.read(buffer)) !== null;) chunks.push(buffer.slice(0, count));
  return Buffer.concat(chunks);
}

async function isAdminBusy({ directory, endpoints: { parent } }: ScriptedEnvoy): Promise<boolean> {
  const responding = sendRelayRequest(directory, REQUESTS.stats);
  await parent.expect(REQUESTS.stats);
  await parent.send(REPLIES.emptyStats);
  return (await responding).isAdminBusy;
}

Deno.test("a large request and the response after its half-close arrive intact, however late they are read", async () => {
  await using chain = createAdminChain();
  const envoy = await chain.add();
  using client = await chain.connect();
  using server = await envoy.accept();
  const pid = await envoy.findRelayPid();
  for (const [from, to] of [[client, server], [server, client]] as const) {
    const bytes = randomBytes(4_000_000);
    const writing = writeAndShutDown(from, bytes);
    // The blocked link neither blocks the relay nor makes it spin.
    const before = cpuTimeMs(pid);
    await pause(500);
    await isAdminBusy(envoy);
    assert.ok(cpuTimeMs(pid) - before <= 50);
    assertSameBytes(await within("all of the data", readToEnd(to)), bytes);
    await writing;
  }
});

Deno.test("new connections reach the successor from the commit on, and open ones stay with the predecessor", async () => {
  await using chain = createAdminChain();
  const [old, next] = [await chain.add(), await chain.add()];
  await isAdminBusy(next);
  using early = await chain.connect();
  using earlyServer = await old.accept();
  await assertPasses(early, earlyServer);
  await commitHandoff(old, next);
  using late = await chain.connect();
  using lateServer = await next.accept();
  await assertPasses(late, lateServer);
  // epochd does not terminate an epoch that owes a response.
  assert.equal(await isAdminBusy(old), true);
  await assertPasses(earlyServer, early);
  await until("the connection is idle", async () => !await isAdminBusy(old), { everyMs: 200 });
});

Deno.test("a relay shares the admin address with another supervisor until it drains", async () => {
  await using chain = createAdminChain();
  const [old, next] = [await chain.add(), await chain.add()];
  const fd = await until("the relay replies", () => requestAdminListener(old.directory));
  const identity = Deno.readLinkSync(`/proc/self/fd/${fd}`);
  libc().close(fd);
  assert.equal(identity, chain.listener.identity);
  await commitHandoff(old, next);
  assert.equal(requestAdminListener(old.directory), undefined);
});
