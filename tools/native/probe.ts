/**
 * Builds lib/native/probe/probe.c into the static executable epochd-probe, using the pinned zig toolchain.
 *
 * @module
 */
import { join } from "node:path";
import { version } from "../../lib/base/version.ts";
import {
  defaultMaxAge,
  help,
  maxAgeExpected,
  maxFutureMs,
  pathMissing,
  statErrorMessages,
} from "../../lib/native/probe/messages.ts";
import { projectDir, toolsDir } from "../toolchain.ts";

export const nativeTargets = ["x86_64-linux-musl", "aarch64-linux-musl"] as const;
export type NativeTarget = typeof nativeTargets[number];

export const zig: string = join(toolsDir, "zig/zig");
const source = join(projectDir, "lib/native/probe/probe.c");
/**
 * The flags of every C program. zig builds its libc once for each optimization level and CPU, which takes minutes.
 *
 * -mcpu=baseline targets the oldest CPU that Envoy's own builds support, instead of the build host's. -ffp-contract=off
 * makes doubles round as in JavaScript on both architectures.
 */
export const C_FLAGS: readonly string[] = [
  "-std=c11",
  "-Os",
  "-ffp-contract=off",
  "-Wall",
  "-Wextra",
  "-Werror",
  "-static",
  "-s",
  "-mcpu=baseline",
];

export async function buildNativeProbe(output: string, target: NativeTarget = nativeTargets[0]): Promise<void> {
  await buildStaticExecutable(source, output, target);
}

/** Compiles one C file into a static executable, with the pinned zig. */
export async function buildStaticExecutable(input: string, output: string, target: NativeTarget): Promise<void> {
  await compileC(zig, ["cc", "-target", target, ...C_FLAGS], input, output);
}

/** Compiles the probe with a custom compiler and flags, for sanitizer builds. */
export async function compileProbe(compiler: string, args: readonly string[], output: string): Promise<void> {
  await compileC(compiler, args, source, output);
}

/** Compiles one C file, with the generated messages.h on the include path. */
export async function compileC(
  compiler: string,
  args: readonly string[],
  input: string,
  output: string,
): Promise<void> {
  const include = `${output}.include`;
  await Deno.mkdir(include, { recursive: true });
  try {
    await Deno.writeTextFile(join(include, "messages.h"), generateMessagesHeader());
    const child = new Deno.Command(compiler, {
      args: [...args, "-I", include, "-o", output, input],
      env: { ZIG_GLOBAL_CACHE_DIR: join(toolsDir, "cache/zig"), ZIG_LOCAL_CACHE_DIR: join(include, "cache") },
      stdin: "null",
      stdout: "null",
      stderr: "piped",
    });
    const { success, code, stderr } = await child.output();
    if (!success) throw new Error(`${compiler} exited with ${code}:\n${new TextDecoder().decode(stderr)}`);
  } finally {
    await Deno.remove(include, { recursive: true });
  }
}

function generateMessagesHeader(): string {
  const messages = {
    HELP: help,
    VERSION: `epochd-probe ${version} (native)\n`,
    DEFAULT_MAX_AGE: defaultMaxAge,
    MAX_AGE_EXPECTED: maxAgeExpected,
    PATH_MISSING: pathMissing,
    ...Object.fromEntries(Object.entries(statErrorMessages).map(([name, text]) => [`MESSAGE_${name}`, text])),
  };
  const defines = Object.entries(messages).map(([name, text]) => `#define ${name} ${toCStringLiteral(text)}\n`);
  return [...defines, `#define FUTURE_MS INT64_C(${maxFutureMs})\n`].join("");
}

function toCStringLiteral(text: string): string {
  // For printable ASCII and newlines, a JSON string is also a valid C string literal.
  if (/[^\n\x20-\x7e]/.test(text)) throw new Error(`not plain ASCII: ${JSON.stringify(text)}`);
  return JSON.stringify(text);
}
