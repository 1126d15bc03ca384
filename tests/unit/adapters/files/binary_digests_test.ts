import { createHash } from "node:crypto";
import { match, notStrictEqual, strictEqual } from "node:assert/strict";
import { BinaryDigests, fingerprintExecutable } from "../../../../lib/adapters/files/binary_digests.ts";
import { type TempDir, tempDir } from "../../../support/tempdir.ts";

/** A clock that is an hour ahead, so that no file counts as recently written. */
const clockAnHourAhead = () => Date.now() + 3_600_000;

/** The time of a frozen clock, so that a file counts as just written however slow the machine is. */
const loadedAtMs = Date.now();
const frozenClock = () => loadedAtMs;

function writeBinary(dir: TempDir, name: string, text: string): string {
  const path = dir.write(name, text);
  Deno.chmodSync(path, 0o755);
  return path;
}

async function getDigest(digests: BinaryDigests, path: string): Promise<string> {
  const result = await digests.checkExecutableAndGetDigest(path);
  if (result.kind === "unusable") throw new Error(result.problem);
  return result.digest;
}

async function withDigestCache(
  test: (digests: BinaryDigests, dir: TempDir) => Promise<void>,
  wallMs = clockAnHourAhead,
): Promise<void> {
  await using dir = tempDir();
  const digests = new BinaryDigests(wallMs);
  try {
    await test(digests, dir);
  } finally {
    digests.close();
  }
}

Deno.test("the first binary is identified by its stat and not hashed while it is unchanged", () =>
  withDigestCache(async (digests, dir) => {
    const path = writeBinary(dir, "envoy", "#!one");
    const first = await getDigest(digests, path);
    match(first, /^stat:[0-9a-f]{16}$/);
    strictEqual(await getDigest(digests, path), first);
    strictEqual(digests.hasDigest(path, first), true);
    strictEqual(digests.hashedCount, 0);
  }));

Deno.test("the SHA-256 of a binary identified by its stat becomes available later", () =>
  withDigestCache(async (digests, dir) => {
    const first = await getDigest(digests, writeBinary(dir, "envoy", "#!one"));
    strictEqual(digests.getSha256IfHashed(first), first);
    await digests.hashPendingBinaries();
    strictEqual(digests.getSha256IfHashed(first), createHash("sha256").update("#!one").digest("hex"));
    strictEqual(digests.getSha256IfHashed("another"), "another");
  }));

Deno.test("a known binary does not wait for the hash that runs in the background", () =>
  withDigestCache(async (digests, dir) => {
    const path = writeBinary(dir, "envoy", "#!one");
    const first = await getDigest(digests, path);
    const hashing = digests.hashPendingBinaries();
    strictEqual(await Promise.race([hashing, getDigest(digests, path)]), first);
    await hashing;
  }));

Deno.test("touching or reinstalling a binary with the same bytes keeps its digest", () =>
  withDigestCache(async (digests, dir) => {
    const path = writeBinary(dir, "envoy", "#!one");
    const first = await getDigest(digests, path);
    Deno.utimeSync(path, 1000, 1000);
    strictEqual(digests.hasDigest(path, first), false);
    strictEqual(await getDigest(digests, path), first);
    strictEqual(digests.hasDigest(path, first), true);
    Deno.renameSync(writeBinary(dir, "new", "#!one"), path);
    strictEqual(await getDigest(digests, path), first);
    const hashed = digests.hashedCount;
    strictEqual(await getDigest(digests, path), first);
    strictEqual(digests.hashedCount, hashed, "an unchanged file was hashed again");
  }));

Deno.test("a binary of the same size with other bytes gets another digest, and the original is recognised again", () =>
  withDigestCache(async (digests, dir) => {
    const path = writeBinary(dir, "envoy", "#!one");
    const first = await getDigest(digests, path);
    Deno.renameSync(writeBinary(dir, "new", "#!two"), path);
    const second = await getDigest(digests, path);
    notStrictEqual(second, first);
    Deno.renameSync(writeBinary(dir, "new", "#!one"), path);
    strictEqual(await getDigest(digests, path), first);
  }));

Deno.test("the first binary is recognised when it is reinstalled after being removed", () =>
  withDigestCache(async (digests, dir) => {
    const path = writeBinary(dir, "envoy", "#!one");
    const first = await getDigest(digests, path);
    Deno.removeSync(path);
    const second = await getDigest(digests, writeBinary(dir, "envoy", "#!longer"));
    notStrictEqual(second, first);
    Deno.removeSync(path);
    strictEqual(await getDigest(digests, writeBinary(dir, "envoy", "#!one")), first);
  }));

Deno.test("a binary that is overwritten in place gets another digest", () =>
  withDigestCache(async (digests, dir) => {
    const path = writeBinary(dir, "envoy", "#!one");
    Deno.utimeSync(path, 1000, 1000);
    const first = await getDigest(digests, path);
    await digests.hashPendingBinaries();
    strictEqual(digests.hasDigest(path, first), true);
    writeBinary(dir, "envoy", "#!two");
    notStrictEqual(await getDigest(digests, path), first);
  }));

Deno.test("a binary that was just written is identified by its content, not by its stat", () =>
  withDigestCache(async (digests, dir) => {
    const path = writeBinary(dir, "envoy", "#!one");
    Deno.utimeSync(path, new Date(loadedAtMs), new Date(loadedAtMs));
    const first = await getDigest(digests, path);
    match(first, /^[0-9a-f]{64}$/);
    strictEqual(digests.hasDigest(path, first), false);
  }, frozenClock));

Deno.test("concurrent checks hash a binary only once", () =>
  withDigestCache(async (digests, dir) => {
    const path = writeBinary(dir, "envoy", "#!one");
    await getDigest(digests, path);
    const other = writeBinary(dir, "other", "#!two");
    const [one, two] = await Promise.all([getDigest(digests, other), getDigest(digests, other)]);
    strictEqual(one, two);
    strictEqual(digests.hashedCount, 2, "each of the two binaries must be hashed once");
  }));

Deno.test("a missing, empty, truncated or non-executable binary is reported with the reason", () =>
  withDigestCache(async (digests, dir) => {
    const describeProblem = async (path: string) => {
      const result = await digests.checkExecutableAndGetDigest(path);
      return result.kind === "unusable"
        ? `${result.why}: ${result.problem.slice(result.problem.indexOf("binary: ") + 8)}`
        : "usable";
    };
    strictEqual(await describeProblem(dir.at("no")), "missing: no such file or directory");
    strictEqual(await describeProblem(dir.path), "not_executable: is a directory, expected a file");
    strictEqual(await describeProblem(dir.write("plain", "x")), "not_executable: is not executable (mode 0644)");
    strictEqual(await describeProblem(writeBinary(dir, "empty", "")), "not_executable: is empty");
    const cut = dir.at("cut");
    const head = new Uint8Array(100_000);
    using deno = Deno.openSync(Deno.execPath());
    deno.readSync(head);
    Deno.writeFileSync(cut, head, { mode: 0o755 });
    match(await describeProblem(cut), /^not_executable: is truncated: 100000 of at least \d+ bytes$/);
  }));

Deno.test("the binary digest cache holds only the first file open, until it inspects another", () =>
  withDigestCache(async (digests, dir) => {
    const countOpenFiles = () =>
      [...Deno.readDirSync("/proc/self/fd")].filter(({ name }) => {
        try {
          return Deno.readLinkSync(`/proc/self/fd/${name}`).startsWith(dir.path);
        } catch {
          return false;
        }
      }).length;
    for (let i = 1; i <= 5; i++) {
      await getDigest(digests, writeBinary(dir, `envoy${i}`, `#!${"x".repeat(i)}`));
      strictEqual(countOpenFiles(), i === 1 ? 1 : 0);
    }
  }));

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
  match(first ?? "", /^[0-9a-f]{64}$/);
  strictEqual(await writeAndFingerprint("b"), first);
  notStrictEqual(await writeAndFingerprint("head", (copy) => void (copy[10] = 255)), first);
  notStrictEqual(await writeAndFingerprint("end", (copy) => void (copy[299_990] = 255)), first);
  notStrictEqual(await writeAndFingerprint("short", undefined, 299_999), first);
  match(await writeAndFingerprint("tiny", undefined, 3) ?? "", /^[0-9a-f]{64}$/);
  strictEqual(await fingerprintExecutable(dir.at("absent")), undefined);
});
