/**
 * Runs arm64 executables: natively on an arm64 host, and otherwise under qemu in a private user namespace.
 *
 * @module
 */
import { dirname, join } from "node:path";
import { crossToolchainDir, fetchCrossSysroot } from "../../tools/compile_toolchain.ts";
import { compile, distDirFor } from "../../tools/compile.ts";
import { OWN_PROCESSOR } from "../../tools/processor.ts";
import { projectDir } from "../../tools/toolchain.ts";
import { debianProgram } from "../support/system/debian_program.ts";
import { envoyPath } from "../support/envoy/envoys.ts";
import type { Program } from "../support/epochd.ts";

export interface Machine extends AsyncDisposable {
  readonly envoy: string;
  /** The command line that runs one of epochd's executables. */
  program(name: string): Exclude<Program, string>;
}

const EMULATOR = "qemu-aarch64-static";

/** Returns why arm64 executables cannot run on this machine, or undefined if they can. */
export async function arm64SkipReason(): Promise<string | undefined> {
  if (OWN_PROCESSOR === "aarch64") return undefined;
  const { skipReason } = debianProgram(EMULATOR, "qemu-user-static");
  if (skipReason !== undefined) return skipReason;
  try {
    await (await startEmulator())[Symbol.asyncDispose]();
    return undefined;
  } catch (error) {
    return `arm64 emulation is unavailable: ${error instanceof Error ? error.message : error}`;
  }
}

export async function startArm64Machine(): Promise<Machine> {
  await compile("aarch64");
  if (OWN_PROCESSOR !== "aarch64") return await startEmulator();
  return {
    envoy: envoyPath(),
    program: (name) => [join(distDirFor("aarch64"), name)],
    async [Symbol.asyncDispose]() {},
  };
}

async function startEmulator(): Promise<Machine> {
  const libraries = await fetchCrossSysroot("aarch64", "--envoy");
  const script = join(projectDir, "tests/arm64/machine.sh");
  const child = new Deno.Command("unshare", {
    args: ["--user", "--map-root-user", "--mount", script, `/usr/bin/${EMULATOR}`],
    stdin: "null",
    stdout: "piped",
    stderr: "piped",
  }).spawn();
  const output = child.stdout.getReader();
  const { value } = await output.read();
  await output.cancel();
  if (value === undefined) {
    const problem = await new Response(child.stderr).text();
    await child.status;
    throw new Error(problem.trim());
  }
  await child.stderr.cancel();
  const enter = ["--target", String(child.pid), "--user", "--mount", "--"];
  const environment = `QEMU_LD_PREFIX=${dirname(libraries)}`;
  return {
    envoy: join(crossToolchainDir("aarch64"), "envoy"),
    program: (name) => ["nsenter", ...enter, "env", environment, join(distDirFor("aarch64"), name)],
    async [Symbol.asyncDispose]() {
      child.kill("SIGKILL");
      await child.status;
    },
  };
}
