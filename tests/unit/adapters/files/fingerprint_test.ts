import assert from "node:assert/strict";
import { fingerprintExecutable } from "../../../../lib/adapters/files/binary_digests.ts";
import { tempDir } from "../../../support/tempdir.ts";

Deno.test("a file's fingerprint depends on its size and its first and last bytes", async () => {
  await using dir = tempDir();
  const bytes = new Uint8Array(300_000).map((_, index) => index % 251);
  const writeAndFingerprint = (
    name: string,
    change: (bytes: Uint8Array<ArrayBuffer>) => void = () => {},
    size = bytes.length,
  ) => {
    const copy = new Uint8Array(size);
    copy.set(bytes.subarray(0, size));
    change(copy);
    Deno.writeFileSync(dir.at(name), copy);
    return fingerprintExecutable(dir.at(name));
  };
  const first = await writeAndFingerprint("a");
  assert.match(first ?? "", /^[0-9a-f]{64}$/);
  assert.equal(await writeAndFingerprint("b"), first);
  assert.notEqual(await writeAndFingerprint("head", (copy) => void (copy[10] = 255)), first);
  assert.notEqual(await writeAndFingerprint("end", (copy) => void (copy[299_990] = 255)), first);
  assert.notEqual(await writeAndFingerprint("short", undefined, 299_999), first);
  assert.match(await writeAndFingerprint("tiny", undefined, 3) ?? "", /^[0-9a-f]{64}$/);
  assert.equal(await fingerprintExecutable(dir.at("absent")), undefined);
});
