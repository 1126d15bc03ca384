import { deepStrictEqual, match, strictEqual } from "node:assert/strict";
import { SharedMemory } from "../../../../lib/adapters/envoy/shared_memory.ts";
import { type TempDir, tempDir } from "../../../support/tempdir.ts";

const BASE_ID = 7;

interface SegmentFixture {
  readonly dir: TempDir;
  readonly segment: SharedMemory;
}

/** Runs `act` with a temporary directory that replaces /dev/shm and /proc. */
async function withFakeSharedMemory(act: (fake: SegmentFixture) => Promise<void>): Promise<void> {
  await using dir = tempDir();
  dir.write("proc/net/unix", "");
  await act({
    dir,
    segment: new SharedMemory(BASE_ID, {
      shmDir: dir.path,
      procDir: dir.at("proc"),
      stateDir: dir.path,
      exitWaitMs: 0,
    }),
  });
}

function writeSharedMemorySegment(
  fake: SegmentFixture,
  options: { size?: number; header?: number; layout?: number; flags?: number } = {},
): Uint8Array {
  const bytes = new Uint8Array(options.size ?? 104).fill(0xee);
  const view = new DataView(bytes.buffer);
  view.setBigUint64(0, BigInt(options.header ?? options.size ?? 104), true);
  view.setBigUint64(8, BigInt(options.layout ?? 11), true);
  if (bytes.length >= 104) view.setBigUint64(96, BigInt(options.flags ?? 0), true);
  Deno.writeFileSync(fake.segment.path, bytes, { mode: 0o600 });
  return bytes;
}

const makeProcNetUnixLine = (name: string) => `0: 00000002 00000000 00000000 0002 01 4242 @${name}`.padEnd(140, "@");

Deno.test("the shared memory segment has the path that Envoy uses", () => {
  strictEqual(new SharedMemory(12).path, "/dev/shm/envoy_shared_memory_120");
});

Deno.test("repairing the segment clears only the INITIALIZING flag", () =>
  withFakeSharedMemory(async (fake) => {
    const before = writeSharedMemorySegment(fake, { flags: 0x0102_0305 });
    deepStrictEqual(await fake.segment.clearInitializingFlag(), { kind: "cleared" });
    before[96] = 0x04;
    deepStrictEqual(Deno.readFileSync(fake.segment.path), before);
    deepStrictEqual(await fake.segment.clearInitializingFlag(), { kind: "clean" });
  }));

Deno.test("a segment of another size or layout is not repaired, and the error describes it", () =>
  withFakeSharedMemory(async (fake) => {
    const cases = [{ size: 112, flags: 1 }, { header: 112, flags: 1 }, { layout: 12, flags: 1 }, { size: 16 }, {
      size: 0,
    }];
    for (const options of cases) {
      const bytes = options.size === 0 ? new Uint8Array(0) : writeSharedMemorySegment(fake, options);
      if (options.size === 0) Deno.writeFileSync(fake.segment.path, bytes);
      const outcome = await fake.segment.clearInitializingFlag();
      strictEqual(outcome.kind, "failed", JSON.stringify(options));
      if (outcome.kind === "failed") match(outcome.detail, /expected 104 bytes with layout 11, found/);
      deepStrictEqual(Deno.readFileSync(fake.segment.path), bytes);
    }
  }));

Deno.test("repairing a missing segment fails", () =>
  withFakeSharedMemory(async ({ segment }) => {
    deepStrictEqual(await segment.clearInitializingFlag(), {
      kind: "failed",
      detail: `clear INITIALIZING in ${segment.path}: no such file or directory`,
    });
  }));

Deno.test("inspecting the segment distinguishes absent, clean, initialising, unknown layout and unreadable", () =>
  withFakeSharedMemory(async (fake) => {
    deepStrictEqual(await fake.segment.inspect(), { kind: "absent" });
    writeSharedMemorySegment(fake, { flags: 1 });
    const uid = Deno.uid() ?? -1;
    const header = { sizeBytes: 104, layout: 11 };
    deepStrictEqual(await fake.segment.inspect(), {
      kind: "present",
      uid,
      ours: true,
      sizeBytes: 104,
      header,
      initializing: true,
    });
    writeSharedMemorySegment(fake, { flags: 2 });
    deepStrictEqual(await fake.segment.inspect(), {
      kind: "present",
      uid,
      ours: true,
      sizeBytes: 104,
      header,
      initializing: false,
    });
    writeSharedMemorySegment(fake, { layout: 10 });
    deepStrictEqual(await fake.segment.inspect(), {
      kind: "present",
      uid,
      ours: true,
      sizeBytes: 104,
      header: { sizeBytes: 104, layout: 10 },
    });
    Deno.removeSync(fake.segment.path);
    Deno.mkdirSync(fake.segment.path);
    deepStrictEqual(await fake.segment.inspect(), { kind: "unreadable", why: "not a regular file" });
  }));

Deno.test("a missing, clean or stuck INITIALIZING segment does not block epoch 0", () =>
  withFakeSharedMemory(async (fake) => {
    strictEqual(await fake.segment.checkBaseIdFreeForEpochZero(), undefined);
    writeSharedMemorySegment(fake);
    strictEqual(await fake.segment.checkBaseIdFreeForEpochZero(), undefined);
    writeSharedMemorySegment(fake, { flags: 1 });
    strictEqual(await fake.segment.checkBaseIdFreeForEpochZero(), undefined);
  }));

Deno.test("an empty segment left by an Envoy that died early does not block epoch 0", () =>
  withFakeSharedMemory(async (fake) => {
    for (const bytes of [new Uint8Array(104), new Uint8Array(0)]) {
      Deno.writeFileSync(fake.segment.path, bytes, { mode: 0o600 });
      strictEqual(await fake.segment.checkBaseIdFreeForEpochZero(), undefined);
    }
    deepStrictEqual([...Deno.readDirSync(fake.dir.path)].map(({ name }) => name).sort(), [
      "envoy_shared_memory_70",
      "proc",
    ]);
  }));

Deno.test("a running Envoy blocks epoch 0 only if it has the same base id", () =>
  withFakeSharedMemory(async (fake) => {
    fake.dir.write("proc/net/unix", makeProcNetUnixLine("envoy_domain_socket_parent_80"));
    strictEqual(await fake.segment.checkBaseIdFreeForEpochZero(), undefined);
    fake.dir.write("proc/net/unix", makeProcNetUnixLine("envoy_domain_socket_parent_72"));
    const obstacle = await fake.segment.checkBaseIdFreeForEpochZero();
    strictEqual(obstacle?.name, "base_id_held");
    match(obstacle.detail, /base id 7: .*sockets 72.*a process that is not visible to epochd.*another --base-id$/);
    Deno.mkdirSync(fake.dir.at("proc/4711/fd"), { recursive: true });
    Deno.symlinkSync("socket:[4242]", fake.dir.at("proc/4711/fd/9"));
    match((await fake.segment.checkBaseIdFreeForEpochZero())?.detail ?? "", /held by process 4711;/);
  }));

Deno.test("epoch 0 waits for the Envoy of a killed supervisor to exit", () =>
  withFakeSharedMemory(async (fake) => {
    fake.dir.write("proc/net/unix", makeProcNetUnixLine("envoy_domain_socket_parent_72"));
    const service = new SharedMemory(BASE_ID, {
      shmDir: fake.dir.path,
      procDir: fake.dir.at("proc"),
      exitWaitMs: 20_000,
    });
    const pending = service.checkBaseIdFreeForEpochZero();
    fake.dir.write("proc/net/unix", "");
    strictEqual(await pending, undefined);
  }));

Deno.test("a segment that Envoy did not create blocks epoch 0, with advice on what to do", () =>
  withFakeSharedMemory(async (fake) => {
    for (const options of [{ header: 4096 }, { size: 200, header: 104 }, { size: 8 + 8, header: 15 }]) {
      writeSharedMemorySegment(fake, options);
      const obstacle = await fake.segment.checkBaseIdFreeForEpochZero();
      strictEqual(obstacle?.name, "segment_foreign", JSON.stringify(options));
      match(obstacle.detail, /was not created by an Envoy .*; remove it if nothing uses it, or use another --base-id$/);
    }
  }));

Deno.test("a segment with another layout blocks epoch 0 unless the binary uses that layout", () =>
  withFakeSharedMemory(async (fake) => {
    writeSharedMemorySegment(fake, { size: 120, layout: 12 });
    strictEqual(await fake.segment.checkBaseIdFreeForEpochZero(() => Promise.resolve("12.120")), undefined);
    const other = await fake.segment.checkBaseIdFreeForEpochZero(() => Promise.resolve("11.104"));
    strictEqual(other?.name, "segment_foreign");
    match(other.detail, /has layout 12\.120, expected 11\.104/);
    match(
      (await fake.segment.checkBaseIdFreeForEpochZero(() => Promise.resolve(undefined)))?.detail ?? "",
      /has layout 12\.120/,
    );
  }));

Deno.test("a handoff is refused if the segment of a running Envoy was removed", () =>
  withFakeSharedMemory(async (fake) => {
    strictEqual(await fake.segment.checkSegmentNotDeleted(), undefined, "no Envoy is running");
    fake.dir.write("proc/net/unix", makeProcNetUnixLine("envoy_domain_socket_parent_70"));
    strictEqual(await fake.segment.checkSegmentNotDeleted(), undefined, "the socket's owner is not visible");
    Deno.mkdirSync(fake.dir.at("proc/4711/fd"), { recursive: true });
    Deno.symlinkSync("socket:[4242]", fake.dir.at("proc/4711/fd/3"));
    const refused = await fake.segment.checkSegmentNotDeleted();
    strictEqual(refused?.name, "segment_missing");
    match(refused.detail, /envoy_shared_memory_70 was removed.*take over from Envoy 4711 without it/);
    fake.dir.write(`proc/4711/root${fake.segment.path}`, "");
    strictEqual(await fake.segment.checkSegmentNotDeleted(), undefined, "the Envoy uses another /dev/shm");
    Deno.removeSync(fake.dir.at("proc/4711/root"), { recursive: true });
    writeSharedMemorySegment(fake);
    strictEqual(await fake.segment.checkSegmentNotDeleted(), undefined, "the segment exists");
  }));
