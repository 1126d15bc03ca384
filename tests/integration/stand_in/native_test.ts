/**
 * Tests epochd-stand-in, the helper that answers hot restart RPCs in place of a dead Envoy: which senders it replies
 * to, its replies, and how it exits. No Envoy is started.
 *
 * @module
 */

import assert from "node:assert/strict";
import fc from "fast-check";
import { compileStandInWithCustomCompiler, ensureStandInExecutableBuilt } from "../../../tools/native/stand_in.ts";
import { zig } from "../../../tools/native/probe.ts";
import { exitCodes } from "../../../lib/native/stand_in/exit_codes.ts";
import {
  freeBaseId,
  freeLargeBaseId,
  hotRestartSocketNumber,
  listHotRestartSockets,
} from "../../support/envoy/base_ids.ts";
import { DatagramSocket, fromHex } from "../../support/system/datagrams.ts";
import { isAlive } from "../../support/system/procfs.ts";
import { tempDir } from "../../support/tempdir.ts";
import { until, within } from "../../support/until.ts";

const program = await ensureStandInExecutableBuilt();

const STATS = "0a021a00";
const TERMINATE = "0a022a00";
const ANSWER = "000000000000000412021a00";

/** Encodes a hot restart message: an 8-byte length followed by the protobuf bytes. */
function encodeLengthPrefixedMessage(hex: string): Uint8Array<ArrayBuffer> {
  return fromHex((hex.length / 2).toString(16).padStart(16, "0") + hex);
}

interface StandInProcess extends AsyncDisposable {
  readonly pid: number;
  readonly baseId: number;
  readonly exit: Promise<Deno.CommandStatus>;
  readonly said: () => string;
}

/**
 * Starts the helper that answers hot restart RPCs in place of a dead Envoy of epoch 4. That epoch uses socket index 1,
 * and its successor uses index 2.
 */
async function startStandInProcess(
  { timeoutMs = 60_000, path = program, baseId = freeBaseId(), more = [] as readonly string[] } = {},
): Promise<StandInProcess> {
  const child = new Deno.Command(path, {
    args: [`${baseId}`, "4", `${timeoutMs}`, ...more],
    stdin: "null",
    stdout: "null",
    stderr: "piped",
  }).spawn();
  let said = "";
  const read = (async () => {
    for await (const text of child.stderr.pipeThrough(new TextDecoderStream())) said += text;
  })();
  const exit = child.status.then(async (status) => {
    await read;
    return status;
  });
  let isOver = false;
  exit.then(() => isOver = true);
  await until(
    "it stands",
    () =>
      isOver ||
      listHotRestartSockets(baseId).includes(`envoy_domain_socket_parent_${hotRestartSocketNumber(baseId, 1)}`),
  );
  return {
    pid: child.pid,
    baseId,
    exit,
    said: () => said,
    async [Symbol.asyncDispose]() {
      if (!isOver) child.kill("SIGKILL");
      await within("its end", exit);
    },
  };
}

function bindFakeSuccessorSocket(baseId: number, { slot = 2, padded = true } = {}): Promise<DatagramSocket> {
  const name = `envoy_domain_socket_child_${hotRestartSocketNumber(baseId, slot)}`;
  return new DatagramSocket(name, `envoy_domain_socket_parent_${hotRestartSocketNumber(baseId, 1)}`, padded)
    .untilBound();
}

function countReceivedDatagrams(socket: DatagramSocket, hex: string): number {
  return socket.received.filter((one) => one.hex === hex).length;
}

async function runStandInToCompletion(
  ...args: string[]
): Promise<{ readonly code: number; readonly stdout: string; readonly stderr: string }> {
  const { code, stdout, stderr } = await new Deno.Command(program, { args, stdin: "null" }).output();
  const decoder = new TextDecoder();
  return { code, stdout: decoder.decode(stdout), stderr: decoder.decode(stderr) };
}

Deno.test("stand-in: answers every question of Envoy with empty statistics, and ends at Terminate", async () => {
  const baseId = freeBaseId();
  await using child = await bindFakeSuccessorSocket(baseId);
  await using standing = await startStandInProcess({ baseId });
  await until("what the dead one may owe", () => countReceivedDatagrams(child, ANSWER) === 1);
  // Statistics, a listen socket.
  const questions = [STATS, "0a170a157463703a2f2f3132372e302e302e313a3537373833"];
  for (const [at, question] of questions.entries()) {
    await child.send(encodeLengthPrefixedMessage(question));
    await until("an answer", () => countReceivedDatagrams(child, ANSWER) === at + 2);
  }
  // Drain and a forwarded packet expect none, as the count after the next question shows.
  for (const question of ["0a022200", "0a023200"]) await child.send(encodeLengthPrefixedMessage(question));
  await child.send(encodeLengthPrefixedMessage(STATS));
  await until("an answer", () => countReceivedDatagrams(child, ANSWER) === questions.length + 2);
  await child.send(encodeLengthPrefixedMessage(TERMINATE));
  assert.equal((await within("its end", standing.exit)).code, exitCodes.terminated);
  assert.equal(child.received.length, questions.length + 2);
  assert.equal(standing.said(), "");
});

Deno.test("stand-in: answers shutdown_admin as a parent does", async () => {
  const baseId = freeBaseId();
  await using child = await bindFakeSuccessorSocket(baseId);
  await using _standing = await startStandInProcess({ baseId });
  await child.send(encodeLengthPrefixedMessage("0a021200"));
  await until("its word", () => countReceivedDatagrams(child, "0000000000000006120412021001") === 1);
});

Deno.test("stand-in: says to a question of a later Envoy that it does not know it", async () => {
  const baseId = freeBaseId();
  await using child = await bindFakeSuccessorSocket(baseId);
  await using _standing = await startStandInProcess({ baseId });
  await child.send(encodeLengthPrefixedMessage("0a023a00"));
  await until("its word", () => countReceivedDatagrams(child, "00000000000000021801") === 1);
});

Deno.test("stand-in: garbage is neither answered nor obeyed, whatever it is", async () => {
  const baseId = freeBaseId();
  await using child = await bindFakeSuccessorSocket(baseId);
  await using standing = await startStandInProcess({ baseId });
  const garbage = [
    "",
    "00",
    "0a022a00",
    // A length that is wrong, by one or by much.
    "00000000000000030a022a00",
    "00000000000000050a022a00",
    "ffffffffffffffff0a022a00",
    // A reply, a request that holds two, none or something that is no message; more after it; a length that lies or never ends.
    "000000000000000412022a00",
    "00000000000000060a042a002a00",
    "00000000000000020a00",
    "00000000000000040a022800",
    "00000000000000050a022a0000",
    "00000000000000040a032a00",
    "00000000000000060affffffff7f",
    "0000000000000004" + "8a02" + "2a00",
    "0000000000000000",
  ];
  for (const hex of garbage) await child.send(fromHex(hex));
  await child.send(new Uint8Array(60_000).fill(0x2a));
  await child.send(encodeLengthPrefixedMessage(STATS));
  await until("the answer to the one question", () => countReceivedDatagrams(child, ANSWER) === 2);
  assert.equal(child.received.length, 2);
  assert.equal(isAlive(standing.pid), true);
});

Deno.test("stand-in: answers and obeys only the successor", async () => {
  const baseId = freeBaseId();
  await using child = await bindFakeSuccessorSocket(baseId);
  await using other = await bindFakeSuccessorSocket(baseId, { slot: 0 });
  await using standing = await startStandInProcess({ baseId });
  for (const question of [STATS, TERMINATE]) await other.send(encodeLengthPrefixedMessage(question));
  await child.send(encodeLengthPrefixedMessage(STATS));
  await until("the successor's answer", () => countReceivedDatagrams(child, ANSWER) === 2);
  assert.deepEqual(other.received, []);
  assert.equal(isAlive(standing.pid), true);
});

Deno.test("stand-in: a name that only begins alike is not the successor's", async () => {
  const baseId = freeBaseId();
  await using shorter = await bindFakeSuccessorSocket(baseId, { padded: false });
  await using standing = await startStandInProcess({ baseId });
  await shorter.send(encodeLengthPrefixedMessage(TERMINATE));
  await shorter.send(encodeLengthPrefixedMessage(STATS));
  await using child = await bindFakeSuccessorSocket(baseId);
  await child.send(encodeLengthPrefixedMessage(STATS));
  await until("the successor's answer", () => countReceivedDatagrams(child, ANSWER) === 1);
  assert.deepEqual(shorter.received, []);
  assert.equal(isAlive(standing.pid), true);
});

Deno.test("stand-in: has and asks the names that Envoy has where its numbers are from 2^31 on", async () => {
  const baseId = freeLargeBaseId();
  await using child = await bindFakeSuccessorSocket(baseId);
  await using standing = await startStandInProcess({ baseId });
  await until("what the dead one may owe", () => countReceivedDatagrams(child, ANSWER) === 1);
  await child.send(encodeLengthPrefixedMessage(TERMINATE));
  assert.equal((await within("its end", standing.exit)).code, exitCodes.terminated);
});

Deno.test("stand-in: two hundred questions in a row do not block the successor", async () => {
  const baseId = freeBaseId();
  await using child = await bindFakeSuccessorSocket(baseId);
  await using standing = await startStandInProcess({ baseId });
  for (let at = 0; at < 200; at++) await child.send(encodeLengthPrefixedMessage(STATS));
  await child.send(encodeLengthPrefixedMessage(TERMINATE));
  assert.equal((await within("its end", standing.exit)).code, exitCodes.terminated);
});

Deno.test("stand-in: ends when its time is over", async () => {
  await using standing = await startStandInProcess({ timeoutMs: 300 });
  assert.equal((await within("its end", standing.exit)).code, exitCodes.boundOver);
});

Deno.test("stand-in: never takes a name that is in use", async () => {
  await using first = await startStandInProcess();
  const second = await runStandInToCompletion(`${first.baseId}`, "1", "1000");
  assert.equal(second.code, exitCodes.nameTaken);
  assert.equal(
    second.stderr,
    `error: another process has the name envoy_domain_socket_parent_${first.baseId * 10 + 1}\n`,
  );
  assert.equal(isAlive(first.pid), true);
});

Deno.test("stand-in: awaits the end of the Envoy whose name it takes, and says when it is ready", async () => {
  const baseId = freeBaseId();
  await using child = await bindFakeSuccessorSocket(baseId);
  await using living = await startStandInProcess({ baseId });
  await until("what the living one says first", () => countReceivedDatagrams(child, ANSWER) === 1);
  const args = [`${baseId}`, "4", "60000", "await"];
  const waiting = new Deno.Command(program, { args, stdin: "null", stdout: "piped" }).spawn();
  const reader = waiting.stdout.pipeThrough(new TextDecoderStream()).getReader();
  assert.equal((await reader.read()).value, "ready\n");
  await child.send(encodeLengthPrefixedMessage(STATS));
  await until("the living one answers", () => countReceivedDatagrams(child, ANSWER) === 2);
  Deno.kill(living.pid, "SIGKILL");
  assert.equal((await within("it has the name", reader.read())).value, "up\n");
  await child.send(encodeLengthPrefixedMessage(TERMINATE));
  assert.equal((await within("its end", waiting.status)).code, exitCodes.terminated);
  await reader.cancel();
});

for (
  const [args, line] of [
    [[], "expected BASE_ID EPOCH BOUND_MS [outlive|await] [SOCKET_PATH]"],
    [["1", "2"], "expected BASE_ID EPOCH BOUND_MS [outlive|await] [SOCKET_PATH]"],
    [["1", "2", "3", "4"], "expected BASE_ID EPOCH BOUND_MS [outlive|await] [SOCKET_PATH]"],
    [["429496730", "2", "3"], "BASE_ID: expected 0 to 429496729"],
    [["-1", "2", "3"], "BASE_ID: expected 0 to 429496729"],
    [["", "2", "3"], "BASE_ID: expected 0 to 429496729"],
    [["1", "4294967296", "3"], "EPOCH: expected 0 to 4294967295"],
    [["1", "2x", "3"], "EPOCH: expected 0 to 4294967295"],
    [["1", "2", "0"], "BOUND_MS: expected 1 to 86400000"],
    [["1", "2", "99999999999999999999999"], "BOUND_MS: expected 1 to 86400000"],
  ] as const
) {
  Deno.test(`stand-in: ${JSON.stringify(args)} is misuse`, async () => {
    const { code, stdout, stderr } = await runStandInToCompletion(...args);
    assert.deepEqual([code, stdout, stderr], [exitCodes.misuse, "", `error: ${line}\n`]);
  });
}

Deno.test("stand-in: --help says what it is", async () => {
  const { code, stdout } = await runStandInToCompletion("--help");
  assert.equal(code, 0);
  assert.match(stdout, /^Usage: epochd-stand-in BASE_ID EPOCH BOUND_MS/);
});

for (const outlives of [false, true]) {
  Deno.test(`stand-in: ${outlives ? "lives on, where it is told to," : "ends"} when its supervisor dies`, async () => {
    const baseId = freeBaseId();
    const child = await bindFakeSuccessorSocket(baseId);
    // A supervisor in between, with a shell's patience.
    const script = `${program} ${baseId} 4 60000 ${outlives ? "outlive" : ""} & echo $!; wait`;
    const shell = new Deno.Command("sh", { args: ["-c", script], stdin: "null", stdout: "piped" }).spawn();
    const reader = shell.stdout.pipeThrough(new TextDecoderStream()).getReader();
    let text = "";
    while (!text.includes("up\n") || !/\d+\n/.test(text)) text += (await reader.read()).value ?? "";
    const pid = Number(text.match(/\d+/)?.[0]);
    shell.kill("SIGKILL");
    await shell.status;
    await reader.cancel();
    if (outlives) {
      await child.send(encodeLengthPrefixedMessage(STATS));
      await until("an answer", () => countReceivedDatagrams(child, ANSWER) === 2);
      assert.equal(isAlive(pid), true);
      // No other process ends it, and the next Envoy needs the name.
      await child[Symbol.asyncDispose]();
    }
    await until("it has ended", () => !isAlive(pid));
    if (!outlives) await child[Symbol.asyncDispose]();
  });
}

const runs = Number(Deno.env.get("EPOCHD_FUZZ_RUNS") ?? 300);
const undefinedFlags = ["-fsanitize=undefined", "-fsanitize-trap=undefined", "-fno-sanitize-recover=undefined"];
for (
  const [name, compiler, flags] of [
    ["undefined behaviour", zig, ["cc", "-O1", ...undefinedFlags]],
    ["addresses", "gcc", ["-O1", "-g", "-fsanitize=address,undefined"]],
  ] as const
) {
  Deno.test(`stand-in: random datagrams leave it standing (${name})`, async () => {
    await using dir = tempDir();
    const path = dir.at("stand-in");
    await compileStandInWithCustomCompiler(compiler, flags, path);
    const baseId = freeBaseId();
    await using child = await bindFakeSuccessorSocket(baseId);
    await using standing = await startStandInProcess({ baseId, path });
    const byte = fc.oneof(fc.nat(255), fc.constantFrom(0x0a, 0x12, 0x1a, 0x22, 0x80, 0xff, 0, 1, 2));
    const body = fc.array(byte, { maxLength: 24 });
    const datagram = fc.oneof(
      body.map((bytes) => Uint8Array.from(bytes)),
      // With a length that is right, so that the protobuf is looked at.
      body.map((bytes) => Uint8Array.from([0, 0, 0, 0, 0, 0, 0, bytes.length, ...bytes])),
    );
    // The one that it obeys.
    const harmless = datagram.filter((bytes) => bytes[8] !== 0x0a || !bytes.includes(0x2a));
    await fc.assert(fc.asyncProperty(harmless, (bytes) => child.send(bytes)), { numRuns: runs });
    const before = countReceivedDatagrams(child, ANSWER);
    await child.send(encodeLengthPrefixedMessage(STATS));
    await until("an answer", () => countReceivedDatagrams(child, ANSWER) > before);
    await child.send(encodeLengthPrefixedMessage(TERMINATE));
    assert.equal((await within("its end", standing.exit)).code, exitCodes.terminated);
    assert.equal(standing.said(), "");
  });
}
