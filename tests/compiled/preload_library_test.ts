import assert from "node:assert/strict";
import { compileC, zig } from "../../tools/native/probe.ts";
import { generateEmbeddedLibraryModule, written } from "../../tools/native/preload_library.ts";
import { preloadEnv, writeLibrary } from "../../lib/native/preload/preload.ts";
import { tempDir } from "../support/tempdir.ts";

Deno.test("lib/native/preload/library.ts matches last_message.c built with the pinned compiler", async () => {
  assert.equal(
    Deno.readTextFileSync(written),
    await generateEmbeddedLibraryModule(),
    "run tools/native/preload_library.ts",
  );
});

const MACHINE = {
  x86_64: { loader: "/lib64/ld-linux-x86-64.so.2", exitWith7: "mov $60, %eax; mov $7, %edi; syscall" },
  aarch64: { loader: "/lib/ld-linux-aarch64.so.1", exitWith7: "mov x8, #93; mov x0, #7; svc 0" },
}[Deno.build.arch];

Deno.test("the preload library loads into an Envoy launcher without libc, such as a Go program", async () => {
  await using dir = tempDir();
  const source = dir.write("launcher.c", `void _start(void) { __asm__ volatile("${MACHINE.exitWith7}"); }\n`);
  const library = writeLibrary([dir.path], "")!;
  const env = preloadEnv(library, dir.at("said"));
  const target = ["cc", "-target", `${Deno.build.arch}-linux-gnu`, "-mcpu=baseline", "-nostdlib", "-fPIE", "-pie"];
  // The linker produces a dynamic executable only if it is given a library; --as-needed then drops the dependency.
  const dynamic = ["-dynamic", `-Wl,--dynamic-linker=${MACHINE.loader}`, "-Wl,--as-needed", library];
  await compileC(zig, [...target, ...dynamic], source, dir.at("launcher"));
  const { code, stderr } = await new Deno.Command(dir.at("launcher"), { env: { ...env, LD_BIND_NOW: "1" } }).output();
  assert.deepEqual([code, new TextDecoder().decode(stderr)], [7, ""]);
});
