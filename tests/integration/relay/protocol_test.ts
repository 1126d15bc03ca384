/**
 * Tests epochd-relay with scripted Envoys: what it forwards, what it answers itself, how a restarted relay continues,
 * and what it costs.
 *
 * @module
 */
import assert from "node:assert/strict";
import { rmSync } from "node:fs";
import { existsSync } from "node:fs";
import { encodePassListenSocketRequest } from "../../../lib/adapters/relay/protocol.ts";
import {
  sendRelayRequest,
  signalThroughRelay,
  type StatsSupplier,
  supplyStats,
} from "../../../lib/adapters/relay/relay_client.ts";
import { libc, SOCK_DGRAM, SOCK_STREAM } from "../../../lib/adapters/system/libc.ts";
import { encodeUnixAddress } from "../../../lib/adapters/system/unix_socket_names.ts";
import { ensureRelayExecutableBuilt } from "../../../tools/native/relay.ts";
import { toHex } from "../../support/hex.ts";
import { cpuTimeMs, readProcessInfo } from "../../support/system/procfs.ts";
import { pause, until, within } from "../../support/until.ts";
import {
  assertSameBytes,
  commitHandoff,
  frame,
  makeStatsReply,
  REPLIES,
  REQUESTS,
  ScriptedChain,
  type ScriptedEnvoy,
} from "./scripted_envoy.ts";
import { UnixSocket } from "../../support/system/unix_socket.ts";

const TCP_SOCKET_REQUEST = encodePassListenSocketRequest("tcp://127.0.0.1:80");

/** Plays epochd on the relay's `stats` socket, from when the relay has seen the connection until disposal. */
async function startSupplier(envoy: ScriptedEnvoy, supplier: Partial<StatsSupplier>): Promise<AsyncDisposable> {
  const stop = new AbortController();
  const defaults = { onStatsRequest: () => Promise.resolve(REPLIES.emptyStats), onTerminate() {}, onDisconnect() {} };
  const done = supplyStats(envoy.directory, { ...defaults, ...supplier }, stop.signal);
  await until("the relay has a supplier", () => hasSupervisor(envoy));
  return {
    [Symbol.asyncDispose]() {
      stop.abort();
      return done;
    },
  };
}

async function hasSupervisor(envoy: ScriptedEnvoy): Promise<boolean> {
  return (await passRequest(envoy, REQUESTS.shutdownAdmin, REPLIES.shutdownAdmin)).hasSupervisor;
}

/** Sends a request as epochd does, and has the Envoy reply to it. */
async function passRequest(
  { directory, endpoints: { parent } }: ScriptedEnvoy,
  request: Uint8Array,
  reply: Uint8Array,
) {
  const responding = sendRelayRequest(directory, request);
  await parent.expect(request);
  await parent.send(reply);
  const response = await within("the relay's response", responding);
  assertSameBytes(response.reply, reply);
  return response;
}

/** Requests statistics until they are not empty, as they are if a busy machine delays the supplier by a second. */
async function requestStats({ endpoints: { child } }: ScriptedEnvoy, onChunk?: (count: number) => Promise<unknown>) {
  while (true) {
    await child.send(REQUESTS.stats);
    const { bytes } = await child.receive(onChunk);
    if (bytes.length > REPLIES.emptyStats.length) return bytes;
  }
}

async function inheritSocket(old: ScriptedEnvoy, next: ScriptedEnvoy, request: Uint8Array): Promise<void> {
  using listener = UnixSocket.create(SOCK_DGRAM);
  await next.endpoints.child.send(request);
  await old.endpoints.parent.expect(request);
  await old.endpoints.parent.send(REPLIES.listenSocket, [listener.fd]);
  assert.equal((await next.endpoints.child.expect(REPLIES.listenSocket)).passed, listener.identity);
}

const hasMarker = ({ directory }: ScriptedEnvoy, name: string) => existsSync(`${directory.path}/${name}`);

async function becomeLive(envoy: ScriptedEnvoy): Promise<void> {
  await envoy.endpoints.child.send(REQUESTS.drainListeners);
  await until("the relay has marked its Envoy as LIVE", () => hasMarker(envoy, "live"));
}

Deno.test("a predecessor gets only PassListenSocket before the commit, and never Terminate", async () => {
  await using chain = new ScriptedChain();
  const [old, next] = [await chain.add(), await chain.add()];
  const [{ parent }, { child }] = [old.endpoints, next.endpoints];
  let isDetached = false;
  await using _supplier = await startSupplier(next, { onTerminate: () => isDetached = true });
  Deno.symlinkSync(String(2 ** 31 + 1), `${next.directory.path}/started`);
  await child.send(REQUESTS.shutdownAdmin);
  await child.expect(frame("120a1208" + "088180808008" + "1001"));
  await inheritSocket(old, next, TCP_SOCKET_REQUEST);
  await becomeLive(next);
  // This would find any request that had been passed on.
  await passRequest(old, REQUESTS.stats, REPLIES.emptyStats);
  assert.deepEqual([hasMarker(old, "draining"), hasMarker(old, "shares-udp")], [false, false]);
  await commitHandoff(old, next);
  await child.send(REQUESTS.terminate);
  await until("the relay reports Terminate", () => isDetached);
  // A LIVE Envoy binds a new listener itself.
  await child.send(TCP_SOCKET_REQUEST);
  await child.expect(REPLIES.emptyStats);
  assert.equal(parent.socket.receive(), undefined);
  // epochd may have missed the report, so a restarted relay repeats it.
  isDetached = false;
  await next.killRelay();
  await until("the relay reports Terminate again", () => isDetached);
});

Deno.test("a request of a later Envoy version is forwarded unchanged, and so is its reply", async () => {
  await using chain = new ScriptedChain();
  const [{ endpoints: { parent } }, { endpoints: { child } }] = [await chain.add(), await chain.add()];
  // The relay waits only a second for a reply that may never come, which a busy machine can exceed.
  const reply = await until("the successor has a reply", async () => {
    await child.send(REQUESTS.unknown);
    await parent.expect(REQUESTS.unknown);
    await parent.send(REPLIES.notRecognized);
    return child.socket.receive();
  });
  assertSameBytes(reply.bytes, REPLIES.notRecognized);
});

Deno.test("with an inherited UDP socket, packets are forwarded without ever blocking, and so is Terminate", async () => {
  await using chain = new ScriptedChain();
  const [old, next] = [await chain.add(), await chain.add()];
  await inheritSocket(old, next, encodePassListenSocketRequest("udp://127.0.0.1:443"));
  await becomeLive(next);
  assert.equal(hasMarker(old, "shares-udp"), true);
  await commitHandoff(old, next);
  const packet = frame("ab".repeat(10_000));
  await old.endpoints.udp_parent.send(packet);
  await next.endpoints.udp_child.expect(packet);
  // The successor stops reading.
  for (let count = 0; count < 1_000; count++) await old.endpoints.udp_parent.send(packet);
  assert.ok((await passRequest(old, REQUESTS.stats, REPLIES.emptyStats)).droppedUdpPackets > 0);
  for (let count = 0; count < 10; count++) await next.endpoints.udp_child.expect(packet);
  await next.endpoints.child.send(REQUESTS.terminate);
  await old.endpoints.parent.expect(REQUESTS.terminate);
});

Deno.test("a successor with a UDP socket cannot terminate its predecessor before the commit", async () => {
  await using chain = new ScriptedChain();
  const [old, next] = [await chain.add(), await chain.add()];
  await inheritSocket(old, next, encodePassListenSocketRequest("udp://127.0.0.1:443"));
  await becomeLive(next);
  for (const request of [REQUESTS.terminate, REQUESTS.stats]) await next.endpoints.child.send(request);
  await next.endpoints.child.expect(REPLIES.emptyStats);
  await passRequest(old, REQUESTS.stats, REPLIES.emptyStats);
});

Deno.test("each worker gets its own kept socket, until Envoy is LIVE", async () => {
  await using chain = new ScriptedChain();
  const path = chain.stateDir.at("listener");
  using first = UnixSocket.create(SOCK_STREAM);
  using second = UnixSocket.create(SOCK_STREAM);
  const address = encodeUnixAddress(path);
  for (const { fd } of [first, second]) {
    rmSync(path, { force: true });
    assert.equal(libc().bind(fd, address, address.length), 0);
  }
  const envoy = await chain.add({ keptSockets: [first.fd, second.fd] });
  const request = async (url: string, worker: number) => {
    await envoy.endpoints.child.send(encodePassListenSocketRequest(url, worker));
    return (await envoy.endpoints.child.receive()).passed;
  };
  assert.equal(await request(`unix://${path}`, 1), second.identity);
  assert.equal(await request(`unix://${path}`, 0), first.identity);
  assert.equal(await request(`unix://${path}`, 2), undefined);
  assert.equal(await request(`unix://${path}2`, 0), undefined);
  await becomeLive(envoy);
  assert.equal(await request(`unix://${path}`, 0), undefined);
  const fdDir = `/proc/${await envoy.findRelayPid()}/fd`;
  const held = Array.from(Deno.readDirSync(fdDir), ({ name }) => Deno.readLinkSync(`${fdDir}/${name}`));
  assert.ok(!held.includes(first.identity) && !held.includes(second.identity));
});

Deno.test("an Envoy whose predecessor exits gets a reply to every request", async () => {
  await using chain = new ScriptedChain();
  const [old, { endpoints: { child } }] = [await chain.add(), await chain.add()];
  await child.send(TCP_SOCKET_REQUEST);
  await old.endpoints.parent.expect(TCP_SOCKET_REQUEST);
  old.closeSockets();
  await until("the relay exits with its Envoy", old.isGone);
  old.relay.close();
  await child.expect(REPLIES.emptyStats);
  await child.send(REQUESTS.shutdownAdmin);
  assert.match(toHex((await child.receive()).bytes), /^0{15}c120a120808.{10}1001$/);
  for (const request of [REQUESTS.drainListeners, REQUESTS.terminate, REQUESTS.unknown]) await child.send(request);
  await child.expect(REPLIES.notRecognized);
  await child.send(REQUESTS.stats);
  await child.expect(REPLIES.emptyStats);
});

Deno.test("a predecessor that hangs just before DrainListeners does not block its successor", async () => {
  await using chain = new ScriptedChain();
  const [old, next] = [await chain.add(), await chain.add()];
  const { child } = next.endpoints;
  const unanswered = sendRelayRequest(old.directory, REQUESTS.stats);
  await old.endpoints.parent.expect(REQUESTS.stats);
  for (const request of [REQUESTS.drainListeners, REQUESTS.stats]) await child.send(request);
  await child.expect(REPLIES.emptyStats);
  await commitHandoff(old, next);
  await old.endpoints.parent.send(REPLIES.emptyStats);
  assertSameBytes((await unanswered).reply, REPLIES.emptyStats);
});

Deno.test("a slow epochd delays no stats flush for long, and its late reply serves the next one", async () => {
  await using chain = new ScriptedChain();
  const envoy = await chain.add();
  const [late, stats] = [Promise.withResolvers<Uint8Array>(), makeStatsReply(10_000)];
  await using _supplier = await startSupplier(envoy, { onStatsRequest: () => late.promise });
  await envoy.endpoints.child.send(REQUESTS.stats);
  await envoy.endpoints.child.expect(REPLIES.emptyStats);
  late.resolve(stats);
  assertSameBytes(await requestStats(envoy), stats);
});

Deno.test("the relay notices that epochd has died, also while it holds a reply from it", async () => {
  await using chain = new ScriptedChain();
  const envoy = await chain.add();
  {
    using supplier = await Deno.connect({ transport: "unix", path: `${envoy.directory.path}/stats` });
    await supplier.write(REPLIES.emptyStats);
    await until("the relay has a supplier", () => hasSupervisor(envoy));
  }
  await until("the relay has no supplier", async () => !await hasSupervisor(envoy));
});

Deno.test("a restarted relay sends the rest of a long reply, with no chunk missing or repeated", async () => {
  await using chain = new ScriptedChain();
  const envoy = await chain.add();
  const stats = makeStatsReply(2_000_000);
  await using _supplier = await startSupplier(envoy, { onStatsRequest: () => Promise.resolve(stats) });
  const killSometimes = async (chunks: number) => chunks % 100 === 2 && await envoy.killRelay();
  assertSameBytes(await requestStats(envoy, killSometimes), stats);
  assert.equal(envoy.endpoints.child.socket.receive(), undefined);
});

Deno.test("a restarted relay repeats a pending request, and a stale reply is never taken for a later one", async () => {
  await using chain = new ScriptedChain();
  const [old, next] = [await chain.add(), await chain.add()];
  const [{ parent }, { child }] = [old.endpoints, next.endpoints];
  using stale = UnixSocket.create(SOCK_DGRAM);
  using listener = UnixSocket.create(SOCK_DGRAM);
  await child.send(TCP_SOCKET_REQUEST);
  await parent.expect(TCP_SOCKET_REQUEST);
  await old.killRelay();
  await next.killRelay();
  await parent.expect(REQUESTS.barrier);
  await parent.send(REPLIES.listenSocket, [stale.fd]);
  await parent.send(REPLIES.notRecognized);
  // The successor's first relay may have repeated the request too.
  const reply = await until("the successor has its reply", async () => {
    if (parent.socket.receive() !== undefined) await parent.send(REPLIES.listenSocket, [listener.fd]);
    return child.socket.receive();
  });
  assert.equal(reply.passed, listener.identity);
});

Deno.test("a restarted relay skips the rest of a long reply whose start is lost", async () => {
  await using chain = new ScriptedChain();
  const envoy = await chain.add();
  const { parent } = envoy.endpoints;
  const stats = makeStatsReply(1_000_000);
  const failing = assert.rejects(sendRelayRequest(envoy.directory, REQUESTS.stats));
  await parent.expect(REQUESTS.stats);
  await parent.send(stats.subarray(0, 100 * 4096));
  await envoy.killRelay();
  await failing;
  await parent.send(stats.subarray(100 * 4096));
  await parent.expect(REQUESTS.barrier);
  await parent.send(REPLIES.notRecognized);
  await passRequest(envoy, REQUESTS.stats, makeStatsReply(5_000));
});

Deno.test("a relay with new sockets unblocks an Envoy that waits for the old ones, once", async () => {
  await using chain = new ScriptedChain();
  const envoy = await chain.add({ mode: "adopted" });
  await envoy.endpoints.child.expect(REPLIES.emptyStats);
  await hasSupervisor(envoy);
  await envoy.killRelay();
  await hasSupervisor(envoy);
  assert.equal(envoy.endpoints.child.socket.receive(), undefined);
});

Deno.test("the file `draining` alone drains an Envoy, and a restarted relay does not repeat that", async () => {
  await using chain = new ScriptedChain();
  const envoy = await chain.add();
  Deno.writeTextFileSync(`${envoy.directory.path}/draining`, "");
  await envoy.endpoints.parent.expect(REQUESTS.shutdownAdmin);
  await envoy.endpoints.parent.expect(REQUESTS.drainListeners);
  await passRequest(envoy, REQUESTS.stats, REPLIES.emptyStats);
  await envoy.killRelay();
  await passRequest(envoy, REQUESTS.stats, REPLIES.emptyStats);
});

Deno.test("an uncommitted successor that has lost its supervisor is killed", async () => {
  await using chain = new ScriptedChain();
  await using process = new Deno.Command("sleep", { args: ["600"] }).spawn();
  const old = await chain.add();
  await chain.add({ mode: "adopted", pid: process.pid });
  assert.equal((await within("the signal", process.status)).signal, "SIGKILL");
  await passRequest(old, REQUESTS.stats, REPLIES.emptyStats);
});

Deno.test("the abstract sockets of a foreign Envoy's relay accept nothing from a third process", async () => {
  await using chain = new ScriptedChain();
  using attacker = UnixSocket.create(SOCK_DGRAM);
  const attack = ({ parent, udp_parent }: ScriptedEnvoy["endpoints"]) =>
    [parent, udp_parent].map(({ to }) => attacker.send(frame("12021200"), { to }));
  const old = await chain.add({ mode: "adopted", isForeign: true, beforeStart: attack });
  assert.equal((await passRequest(old, REQUESTS.shutdownAdmin, REPLIES.shutdownAdmin)).droppedUdpPackets, 0);
  const EPERM = 1;
  assert.deepEqual(attack(old.endpoints), [EPERM, EPERM]);
  // Its pid is unknown, so the only way to terminate it is a request.
  signalThroughRelay(old.directory, "SIGTERM");
  await old.endpoints.parent.expect(REQUESTS.terminate);
});

Deno.test("the relay signals its Envoy, ignores SIGTERM itself, and exits with that Envoy", async () => {
  await using chain = new ScriptedChain();
  await using process = new Deno.Command("sleep", { args: ["600"] }).spawn();
  const envoy = await chain.add({ pid: process.pid });
  await hasSupervisor(envoy);
  Deno.kill(await envoy.findRelayPid(), "SIGTERM");
  signalThroughRelay(envoy.directory, "SIGUSR1");
  assert.equal((await within("the signal", process.status)).signal, "SIGUSR1");
  await until("the relay exits", envoy.isGone);
  assert.deepEqual(envoy.failures, []);
});

Deno.test("a stopped relay continues without epochd's help", async () => {
  await using chain = new ScriptedChain();
  const envoy = await chain.add();
  await hasSupervisor(envoy);
  const pid = await envoy.findRelayPid();
  for (let round = 0; round < 2; round++) {
    Deno.kill(pid, "SIGSTOP");
    // Block the event loop, which would send SIGCONT.
    const sleep = () => Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 100);
    const deadlineMs = performance.now() + 60_000;
    do sleep(); while (readProcessInfo(pid)?.state === "T" && performance.now() < deadlineMs);
    assert.notEqual(readProcessInfo(pid)?.state, "T");
  }
});

Deno.test("an idle relay uses less than 2 MB and no CPU, also after large Stats replies", async () => {
  await using chain = new ScriptedChain();
  const [old, next] = [await chain.add(), await chain.add()];
  const stats = makeStatsReply(4_000_000);
  await using _supplier = await startSupplier(next, { onStatsRequest: () => Promise.resolve(stats) });
  await becomeLive(next);
  await commitHandoff(old, next);
  await passRequest(old, REQUESTS.stats, stats);
  // Nobody has asked for this one.
  await old.endpoints.parent.send(stats);
  assertSameBytes(await requestStats(next), stats);
  const pids = [await old.findRelayPid(), await next.findRelayPid()];
  const readRssKib = (pid: number) => Number(/^VmRSS:\s+(\d+)/m.exec(Deno.readTextFileSync(`/proc/${pid}/status`))![1]);
  await until("both relays are small", () => pids.every((pid) => readRssKib(pid) < 2_000));
  // An Envoy that owes a reply must not make the relay spin either.
  const pending = sendRelayRequest(old.directory, REQUESTS.stats).catch(() => {});
  await old.endpoints.parent.expect(REQUESTS.stats);
  const before = pids.map(cpuTimeMs);
  await pause(2_000);
  pids.forEach((pid, index) => assert.ok(cpuTimeMs(pid) - before[index]! <= 20));
  old.relay.close();
  await pending;
});

Deno.test("wrong arguments print the usage", async () => {
  const program = await ensureRelayExecutableBuilt();
  for (const args of [[], ["--help"], ["spawned", "1", "e", "0", "-", ...Array(8).fill("999")]]) {
    const { code, stderr } = await new Deno.Command(program, { args }).output();
    assert.equal(code, 2);
    assert.match(new TextDecoder().decode(stderr), /^epochd-relay: .*Usage: /);
  }
});
