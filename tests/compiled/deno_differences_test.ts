/**
 * Tests modules on the Deno version of the compiled executable, where that behaves differently from the pinned one.
 *
 * @module
 */
import assert from "node:assert/strict";
import { compile } from "../../tools/compile.ts";
import { findToolchain } from "../../tools/compile_toolchain.ts";
import { OWN_PROCESSOR } from "../../tools/processor.ts";
import { tempDir } from "../support/tempdir.ts";

/** Collects garbage during several waits, reuses the freed memory, and prints how many of the new buffers changed. */
const POLL_SCRIPT = `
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

/** Collects garbage during a request, ends that request, and prints whether its client may send another one. */
const QUOTA_SCRIPT = `
import { ActiveRequests } from "${import.meta.resolve("../../lib/api/auth/active_requests.ts")}";
import { Quota } from "${import.meta.resolve("../../lib/api/auth/quota.ts")}";
const pause = () => new Promise((resolve) => setTimeout(resolve));
const [requests, quota] = [new ActiveRequests(), new Quota({ requestsPerClient: 1 })];
const acquire = ({ signal }) =>
  quota.acquireRequest("ci", requests.abortOnDisconnectOrRevocation(new Request("http://a/"), () => ({}), signal));
const first = new AbortController();
acquire(first);
await pause();
gc();
await pause();
first.abort();
console.log(acquire(new AbortController()));
`;

async function assertScriptPrints(script: string, expected: string): Promise<void> {
  await compile();
  await using directory = tempDir();
  const { stdout, stderr } = await new Deno.Command((await findToolchain(OWN_PROCESSOR)).compiler, {
    args: ["run", "-A", "--no-config", "--v8-flags=--expose-gc", directory.write("script.js", script)],
    env: { DENO_DIR: directory.at("cache"), NO_COLOR: "1" },
  }).output();
  assert.equal(new TextDecoder().decode(stdout), expected, new TextDecoder().decode(stderr));
}

Deno.test("poll(2) does not write to freed memory", () => assertScriptPrints(POLL_SCRIPT, "0\n"));

Deno.test("an API request stops counting against its client's quota", () => assertScriptPrints(QUOTA_SCRIPT, "true\n"));
