import { strictEqual } from "node:assert/strict";
import { findElfHeaderProblem, minimumElfSize } from "../../../../lib/adapters/files/elf.ts";

function makeElfHeader(machine: number, sections = { at: 4096, size: 64, count: 10 }): Uint8Array {
  const bytes = new Uint8Array(64);
  bytes.set([0x7f, 0x45, 0x4c, 0x46, 2, 1, 1]);
  const view = new DataView(bytes.buffer);
  view.setUint16(18, machine, true);
  view.setBigUint64(40, BigInt(sections.at), true);
  view.setUint16(58, sections.size, true);
  view.setUint16(60, sections.count, true);
  return bytes;
}

Deno.test("the ELF header check accepts this machine's architecture and scripts", () => {
  strictEqual(findElfHeaderProblem(makeElfHeader(62), "x86_64"), undefined);
  strictEqual(findElfHeaderProblem(makeElfHeader(183), "aarch64"), undefined);
  strictEqual(findElfHeaderProblem(new TextEncoder().encode("#!/bin/sh\n"), "x86_64"), undefined);
});

Deno.test("the ELF header check names both architectures on a mismatch", () => {
  strictEqual(findElfHeaderProblem(makeElfHeader(183), "x86_64"), "built for aarch64, this machine is x86_64");
  strictEqual(findElfHeaderProblem(makeElfHeader(243), "x86_64"), "built for ELF machine 243, this machine is x86_64");
});

Deno.test("the ELF header check rejects plain text and truncated headers", () => {
  strictEqual(
    findElfHeaderProblem(new TextEncoder().encode("hello, I am twenty bytes"), "x86_64"),
    "not an ELF executable",
  );
  strictEqual(findElfHeaderProblem(makeElfHeader(62).subarray(0, 10), "x86_64"), "not an ELF executable");
  strictEqual(findElfHeaderProblem(new Uint8Array(0), "x86_64"), "not an ELF executable");
});

Deno.test("the ELF header check respects the byte offset of a subarray", () => {
  const outer = new Uint8Array(100);
  outer.set(makeElfHeader(183), 7);
  strictEqual(findElfHeaderProblem(outer.subarray(7, 71), "x86_64"), "built for aarch64, this machine is x86_64");
});

Deno.test("the expected size of an ELF file is the end of its section headers", () => {
  strictEqual(minimumElfSize(makeElfHeader(62)), 4096 + 640);
  using file = Deno.openSync(Deno.execPath());
  const bytes = new Uint8Array(64);
  file.readSync(bytes);
  const size = minimumElfSize(bytes);
  strictEqual(size > 1_000_000 && size <= file.statSync().size, true, `${size}`);
});

Deno.test("the expected ELF size is 0 for scripts and truncated headers", () => {
  strictEqual(
    minimumElfSize(new TextEncoder().encode("#!/bin/sh\nexec sleep 1000000000000000000000000000000000000000000000")),
    0,
  );
  strictEqual(minimumElfSize(makeElfHeader(62).subarray(0, 30)), 0);
});
