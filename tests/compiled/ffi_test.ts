import assert from "node:assert/strict";
import { compile } from "../../tools/compile.ts";
import { findToolchain } from "../../tools/compile_toolchain.ts";
import { OWN_PROCESSOR } from "../../tools/processor.ts";
import { tempDir } from "../support/tempdir.ts";

/** Collects garbage during several waits, reuses the freed memory, and prints how many of the new buffers changed. */
const SCRIPT = `
import { waitUntilReadable } from "${import.meta.resolve("../../lib/adapters/system/libc.ts")}";
const pause = () => new Promise((resolve) => setTimeout(resolve, 100));
const waits = Array.from({ length: 8 }, () => waitUntilReadable(-1, 1_000));
await pause();
gc();
await pause();
const buffers = Array.from({ length: 50_000 }, () => new Uint8Array(new ArrayBuffer(8)).fill(255));
await Promise.all(waits);
console.log(buffers.filter((bytes) => bytes.includes(0)).length);
`;

Deno.test("poll(2) does not write to freed memory on the runtime of the compiled executable", async () => {
  await compile();
  await using directory = tempDir();
  const { stdout, stderr } = await new Deno.Command((await findToolchain(OWN_PROCESSOR)).compiler, {
    args: ["run", "-A", "--no-config", "--v8-flags=--expose-gc", directory.write("wait.js", SCRIPT)],
    env: { DENO_DIR: directory.at("cache"), NO_COLOR: "1" },
  }).output();
  assert.equal(new TextDecoder().decode(stdout), "0\n", new TextDecoder().decode(stderr));
});
