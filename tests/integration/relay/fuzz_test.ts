/**
 * Sends garbage and mutated messages, with descriptors attached, to every socket of two relays that are built with
 * AddressSanitizer and UndefinedBehaviorSanitizer. EPOCHD_FUZZ_SEED and EPOCHD_FUZZ_RUNS change the input.
 *
 * @module
 */
import assert from "node:assert/strict";
import { Buffer } from "node:buffer";
import fc from "fast-check";
import { encodePassListenSocketRequest } from "../../../lib/adapters/relay/protocol.ts";
import { sendRelayRequest } from "../../../lib/adapters/relay/relay_client.ts";
import { SOCK_DGRAM, SOCK_SEQPACKET, SOCK_STREAM } from "../../../lib/adapters/system/libc.ts";
import { compileRelayWithCustomCompiler } from "../../../tools/native/relay.ts";
import { toHex } from "../../support/hex.ts";
import { openFileCount } from "../../support/system/procfs.ts";
import { writeExecutableScript } from "../../support/system/program.ts";
import { pause, until } from "../../support/until.ts";
import {
  CHUNK_BYTES,
  frame,
  makeStatsReply,
  REPLIES,
  REQUESTS,
  ScriptedChain,
  type ScriptedEnvoy,
} from "./scripted_envoy.ts";
import { UnixSocket } from "../../support/system/unix_socket.ts";

const SEED = Number(Deno.env.get("EPOCHD_FUZZ_SEED") ?? 29);
const RUNS = Number(Deno.env.get("EPOCHD_FUZZ_RUNS") ?? 12_000);
/** With the default number of runs, a busy machine stops early. */
const TIME_LIMIT_MS = Deno.env.has("EPOCHD_FUZZ_RUNS") ? Infinity : 15_000;

const SOCKET_REQUEST = encodePassListenSocketRequest("udp://127.0.0.1:443");
const KEPT_NAME = `@kept-${Deno.pid}`;
const byte = fc.oneof(fc.nat(255), fc.constantFrom(0, 1, 2, 0x0a, 0x12, 0x1a, 0x22, 0x32, 0x7f, 0x80, 0xff));
const valid = fc.constantFrom(
  ...Object.values(REQUESTS),
  ...Object.values(REPLIES),
  SOCKET_REQUEST,
  encodePassListenSocketRequest(`unix://${KEPT_NAME}`),
  encodePassListenSocketRequest("tcp://[::ffff:1.2.3.4]:80", 2 ** 30),
  encodePassListenSocketRequest(`tcp://[${":".repeat(115)}]:80`),
  ...["A", "C", "D"].map((command) => Buffer.from(command)),
  makeStatsReply(9_000),
);
const garbage = fc.array(byte, { maxLength: 24 }).map((bytes) => Uint8Array.from(bytes));
const mutated = fc.tuple(valid, fc.nat(24), byte, fc.option(fc.nat(24), { freq: 2 })).map(([message, at, value, end]) =>
  message.map((old, index) => index === at ? value : old).subarray(0, end ?? undefined)
);
/** Lengths and sizes at the limits of the relay's buffers. */
const limit = fc.tuple(
  fc.constantFrom(8, 4096, 8192, 2 ** 17 - 4096, 2 ** 17, 2 ** 26),
  fc.integer({ min: -8, max: 8 }),
)
  .map(([size, offset]) => size + offset);
const large = fc.tuple(limit, fc.option(limit), byte).map(([length, size, filler]) => {
  const bytes = Buffer.alloc(Math.max(8, Math.min(size ?? length + 8, 140_000)), filler);
  bytes.writeBigUInt64BE(BigInt(length));
  return bytes;
});
const step = fc.record({
  message: fc.oneof(valid, mutated, garbage, garbage.map((bytes) => frame(toHex(bytes))), large),
  isToParent: fc.boolean(),
  target: fc.constantFrom("child", "parent", "udp_parent", "rpc", "stats", "udp", "signal", "public"),
  descriptors: fc.constantFrom(0, 0, 1, 3),
  isChunked: fc.boolean(),
});

/** Discards what the relay has sent to its Envoy, and sends every type of reply, in case the relay waits for one. */
function serve({ endpoints: { udp_child, parent: { socket, to } } }: ScriptedEnvoy, fd: number): void {
  while ((udp_child.socket.receive() ?? socket.receive()) !== undefined);
  for (const reply of Object.values(REPLIES)) socket.send(reply, { to, fds: [fd] });
}

async function echoEachConnection(listener: Deno.Listener): Promise<void> {
  for await (const { readable, writable } of listener) readable.pipeTo(writable).catch(() => {});
}

Deno.test("hostile input on any socket neither crashes nor blocks a relay, and leaks no descriptor", async () => {
  await using chain = new ScriptedChain();
  const [binary, report] = [chain.stateDir.at("epochd-relay"), chain.stateDir.write("report", "")];
  const flags = ["-O1", "-g", "-fsanitize=address,undefined", "-fno-sanitize-recover=all"];
  await compileRelayWithCustomCompiler("gcc", flags, binary);
  const program = writeExecutableScript(chain.stateDir.at("run"), `#!/bin/sh\nexec ${binary} "$@" 2>>${report}\n`);
  const publicPath = chain.stateDir.at("public");
  using adminListener = UnixSocket.bind(publicPath, SOCK_STREAM);
  using kept = UnixSocket.bind(KEPT_NAME, SOCK_STREAM);
  const options = { program, adminListener: adminListener.fd, keptSockets: [kept.fd] };
  const envoys = [await chain.add(options), await chain.add(options)] as const;
  using admins = new DisposableStack();
  for (const { directory } of envoys) {
    void echoEachConnection(admins.use(Deno.listen({ transport: "unix", path: `${directory.path}/admin` })));
  }
  using passed = UnixSocket.create(SOCK_DGRAM);
  const serveAll = () => envoys.forEach((envoy) => serve(envoy, passed.fd));
  const assertNoCrash = () =>
    assert.deepEqual([Deno.readTextFileSync(report), ...envoys.flatMap(({ failures }) => failures)], [""]);

  const assertPassesRequest = async ({ directory }: ScriptedEnvoy) => {
    const serving = setInterval(serveAll, 2);
    try {
      // `until` tries again if the fuzzer has filled the listen backlog.
      const send = () => sendRelayRequest(directory, REQUESTS.shutdownAdmin);
      await until("the relay passes a request to its Envoy", async () => (await send()).reply.length > 0);
    } finally {
      clearInterval(serving);
      assertNoCrash();
    }
  };
  for (const envoy of envoys) await assertPassesRequest(envoy);
  const pids = [await envoys[0].findRelayPid(), await envoys[1].findRelayPid()];
  // Each may keep a connection for UDP packets from its predecessor, and one to its successor.
  const fileLimits = pids.map((pid) => openFileCount(pid) + 2);

  const connections = new Map<string, UnixSocket>();
  const startMs = performance.now();
  for (let run = 0; run < RUNS && performance.now() < startMs + TIME_LIMIT_MS; run++) {
    const { message, isToParent, target, descriptors, isChunked } = fc.sample(step, {
      seed: SEED + run,
      numRuns: 1,
    })[0]!;
    // A LIVE Envoy's requests take other paths, so the first half of the run has no DrainListeners.
    const isFirstHalf = run < RUNS / 2 && performance.now() < startMs + TIME_LIMIT_MS / 2;
    if (target === "child" && isFirstHalf && message[10] === REQUESTS.drainListeners[10]) continue;
    // A draining relay accepts no admin connection.
    if (target === "signal" && isFirstHalf && message[0] === "D".charCodeAt(0)) continue;
    const { endpoints, directory } = envoys[isToParent ? 0 : 1];
    let socket: UnixSocket;
    let to: string | undefined;
    if (target === "child" || target === "parent" || target === "udp_parent") ({ socket, to } = endpoints[target]);
    else {
      // Each connection stays open until the next one to the same socket.
      const path = target === "public" ? publicPath : `${directory.path}/${target}`;
      connections.get(path)?.[Symbol.dispose]();
      socket = UnixSocket.create(target === "signal" ? SOCK_DGRAM : target === "udp" ? SOCK_SEQPACKET : SOCK_STREAM);
      connections.set(path, socket);
      socket.connect(path);
    }
    const size = isChunked ? CHUNK_BYTES : Infinity;
    for (let at = 0; at === 0 || at < message.length; at += size) {
      socket.send(message.subarray(at, at + size), { to, fds: Array(descriptors).fill(passed.fd) });
    }
    if (run % 8 > 0) continue;
    await pause(0);
    assertNoCrash();
    serveAll();
    for (const envoy of envoys) while (envoy.endpoints.child.socket.receive() !== undefined);
  }
  for (const connection of connections.values()) connection[Symbol.dispose]();

  for (const envoy of envoys) {
    const { socket, to } = envoy.endpoints.child;
    await assertPassesRequest(envoy);
    // The fuzzer has not sent this reply, so it cannot be an earlier one.
    const stats = makeStatsReply(2_000);
    using supplier = UnixSocket.create(SOCK_STREAM);
    await until("the relay takes a supplier", () => supplier.connect(`${envoy.directory.path}/stats`));
    supplier.send(stats);
    await until("the relay answers its Envoy", () => {
      serveAll();
      const reply = socket.receive();
      if (reply === undefined) socket.send(REQUESTS.stats, { to });
      return reply !== undefined && Buffer.compare(reply.bytes, stats) === 0;
    }, { everyMs: 1 }).finally(assertNoCrash);
  }
  await until("the relays have closed every other descriptor", async () => {
    serveAll();
    for (const { endpoints } of envoys) while (endpoints.child.socket.receive() !== undefined);
    await pause(50);
    return pids.every((pid, index) => openFileCount(pid) <= fileLimits[index]!);
  }).finally(assertNoCrash);
});
