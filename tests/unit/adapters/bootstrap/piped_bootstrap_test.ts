import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { copyBootstrapIfPiped } from "../../../../lib/adapters/bootstrap/piped_bootstrap.ts";
import { type TempDir, tempDir } from "../../../support/tempdir.ts";

function createFifo(dir: TempDir): string {
  execFileSync("mkfifo", [dir.at("fifo")]);
  return dir.at("fifo");
}

// The lock on the directory in memory stays open until the process exits.
const options = { sanitizeResources: false, sanitizeOps: false };

Deno.test("a regular file, a device and a missing file are left to the other checks", async () => {
  await using dir = tempDir();
  for (const path of [dir.write("envoy.yaml", "{}"), "/dev/zero", dir.at("missing"), "/dev/fd/999"]) {
    assert.deepEqual(await copyBootstrapIfPiped(path), { kind: "not_a_pipe" });
  }
});

Deno.test("a pipe that exceeds the size limit is refused", options, async () => {
  await using dir = tempDir();
  const fifo = createFifo(dir);
  const [copy] = await Promise.all([copyBootstrapIfPiped(fifo, { maxBytes: 3 }), Deno.writeTextFile(fifo, "four")]);
  assert.deepEqual(copy, { kind: "failed", problem: "has more than 3 bytes, the limit for a pipe: use a file" });
});

Deno.test("a pipe that nobody writes to is refused after the timeout", options, async () => {
  await using dir = tempDir();
  const fifo = createFifo(dir);
  const copy = await copyBootstrapIfPiped(fifo, { timeoutMs: 50 });
  await Deno.writeTextFile(fifo, "");
  assert.deepEqual(copy, { kind: "failed", problem: "is a pipe that was not written and closed within 0.05 s" });
});

Deno.test("a pipe is not read if there is no tmpfs for its content", async () => {
  await using dir = tempDir();
  const copy = await copyBootstrapIfPiped(createFifo(dir), { parents: ["/proc", dir.at("missing")] });
  assert.match(copy.kind === "failed" ? copy.problem : "", /none of \/proc, .* is a writable tmpfs/);
});
