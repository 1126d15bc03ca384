/**
 * Tests epochd-stand-in, the helper that answers hot restart RPCs in place of a dead Envoy, with sockets that are files.
 * native_test.ts covers its replies.
 *
 * @module
 */

import assert from "node:assert/strict";
import { ensureStandInExecutableBuilt } from "../../../tools/native/stand_in.ts";
import { exitCodes } from "../../../lib/native/stand_in/exit_codes.ts";
import { DatagramSocket, fromHex } from "../../support/system/datagrams.ts";
import { tempDir } from "../../support/tempdir.ts";
import { until, within } from "../../support/until.ts";

const program = await ensureStandInExecutableBuilt();
const ANSWER = "000000000000000412021a00";
const TERMINATE = "00000000000000040a022a00";

/** Runs the helper that replaces a dead Envoy (epoch 4, base id 7) on its hot restart socket, until it exits. */
async function runStandInWithSocketPath(
  path: string,
  timeoutMs = 60_000,
): Promise<{ readonly code: number; readonly stderr: string }> {
  const args = ["7", "4", `${timeoutMs}`, path];
  const { code, stderr } = await new Deno.Command(program, { args, stdin: "null" }).output();
  return { code, stderr: new TextDecoder().decode(stderr) };
}

Deno.test("stand-in: takes the file of the dead one, closed to others, and answers the successor until Terminate", async () => {
  await using dir = tempDir();
  const [path, parent, child] = ["envoy", "envoy_parent_71", "envoy_child_72"].map((name) => dir.at(name)) as [
    string,
    string,
    string,
  ];
  {
    await using _alive = await new DatagramSocket(parent, child).untilBound();
    assert.deepEqual(await runStandInWithSocketPath(path), {
      code: exitCodes.nameTaken,
      stderr: `error: another process has the name ${parent}\n`,
    });
  }
  const dead = Deno.lstatSync(parent).ino;
  await using successor = await new DatagramSocket(child, parent).untilBound();
  const standing = runStandInWithSocketPath(path);
  await until("what the dead one may owe", () => successor.received.some(({ hex }) => hex === ANSWER));
  const { ino, mode } = Deno.lstatSync(parent);
  assert.notEqual(ino, dead);
  assert.equal((mode ?? 0) & 0o777, 0o600);
  {
    await using other = await new DatagramSocket(dir.at("envoy_child_70"), parent).untilBound();
    await other.send(fromHex(TERMINATE));
  }
  await successor.send(fromHex("00000000000000040a021a00"));
  await until("its answer", () => successor.received.length === 2);
  await successor.send(fromHex(TERMINATE));
  assert.deepEqual(await within("its end", standing), { code: exitCodes.terminated, stderr: "" });
  assert.deepEqual([...Deno.readDirSync(dir.path)].map(({ name }) => name).sort(), [
    "envoy_child_70",
    "envoy_child_72",
    "envoy_parent_71",
  ]);
});

/** Envoy aborts at once by a file that is not there (errno 2), and tries again for ten seconds where no process has it (errno 111). */
Deno.test("stand-in: the file of the dead one is never missing, not for a moment", async () => {
  await using dir = tempDir();
  const parent = dir.at("envoy_parent_71");
  await (await new DatagramSocket(parent, dir.at("envoy_child_72")).untilBound())[Symbol.asyncDispose]();
  const look = `
import os, sys
missed = looks = 0
while not os.path.exists(sys.argv[2]):
  for _ in range(2000):
    looks += 1
    try:
      os.lstat(sys.argv[1])
    except FileNotFoundError:
      missed += 1
print(looks > 0, missed)`;
  const looking = new Deno.Command("python3", { args: ["-c", look, parent, dir.at("over")], stdin: "null" }).output();
  for (let at = 0; at < 200; at++) {
    assert.equal((await runStandInWithSocketPath(dir.at("envoy"), 1)).code, exitCodes.boundOver);
  }
  dir.write("over", "");
  assert.equal(new TextDecoder().decode((await looking).stdout), "True 0\n");
});

Deno.test("stand-in: a path that is too long for a socket is misuse", async () => {
  assert.deepEqual(await runStandInWithSocketPath(`/${"x".repeat(100)}`), {
    code: exitCodes.misuse,
    stderr: "error: SOCKET_PATH: is too long for a socket\n",
  });
});
