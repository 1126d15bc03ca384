/**
 * Locates the bundler, the compiler, the runtime (denort) and libgcc that `compile.ts` builds with.
 *
 * @module
 */
import { existsSync } from "node:fs";
import { join } from "node:path";
import { zig } from "./native/probe.ts";
import { OWN_PROCESSOR, type Processor, PROCESSORS } from "./processor.ts";
import { captureStdout, runPython } from "./run.ts";
import { toolsDir } from "./toolchain.ts";

export interface Toolchain {
  readonly bundler: string;
  readonly compiler: string;
  readonly denort: string;
  readonly library: string;
  readonly runtime: Runtime;
}

/** The runtime that `deno compile` copies into each executable, as setup.py recorded it. */
export interface Runtime {
  /** Deno's version, such as `2.9.8`. */
  readonly version: string;
  /** If Deno's own denort is not used, the PyPI package that the substitute was extracted from, as `name==version`. */
  readonly substitutePin?: string;
}

/** The flag that lets a release or an image contain a denort extracted from a PyPI package instead of Deno's own. */
export const ALLOW_SUBSTITUTE_FLAG = "--allow-substitute-runtime";

export const LIBRARY = "libgcc_s.so.1";

/** The label that `ldconfig -p` prints for libraries of the host's architecture. */
const LIBRARY_MARK = OWN_PROCESSOR === "aarch64" ? "AArch64" : "x86-64";

/** Returns the paths of the tools that build for `processor`. Downloads the cross toolchain if needed. */
export async function findToolchain(processor: Processor): Promise<Toolchain> {
  const { compiler, ...runtime } = readInstalledDenoRuntimeInfo();
  const isOwn = processor === OWN_PROCESSOR;
  return {
    bundler: join(toolsDir, "bin/deno"),
    compiler: join(toolsDir, compiler),
    denort: join(isOwn ? join(toolsDir, "compile") : crossToolchainDir(processor), `denort-${runtime.version}`),
    library: isOwn ? await findLibgcc() : join(await fetchCrossSysroot(processor), LIBRARY),
    runtime,
  };
}

/**
 * Downloads Debian's libc and libgcc for another architecture, and with `--envoy` also an Envoy binary. Returns the
 * library directory.
 */
export async function fetchCrossSysroot(processor: Processor, ...flags: readonly "--envoy"[]): Promise<string> {
  await runPython("tools/other_processor.py", processor, ...flags);
  return join(crossToolchainDir(processor), "system/usr", PROCESSORS[processor].triplet, "lib");
}

export function crossToolchainDir(processor: Processor): string {
  return join(toolsDir, "other", processor);
}

function readInstalledDenoRuntimeInfo(): Runtime & { readonly compiler: string } {
  const path = join(toolsDir, "compile/runtime.json");
  if (!existsSync(path) || !existsSync(zig)) throw new Error(`no compiler in ${toolsDir}: run \`make compile\``);
  return JSON.parse(Deno.readTextFileSync(path));
}

/**
 * Finds the host's libgcc_s.so.1. It is shipped next to epochd, where denort's RUNPATH finds it, because Envoy's
 * distroless image has no libgcc.
 */
async function findLibgcc(): Promise<string> {
  const { triplet } = PROCESSORS[OWN_PROCESSOR];
  const dirs = [`/lib/${triplet}`, `/usr/lib/${triplet}`, "/lib64", "/usr/lib64", "/usr/lib", "/lib"];
  const fromGcc = await captureStdout("gcc", [`-print-file-name=${LIBRARY}`]);
  const cached = await captureStdout("ldconfig", ["-p"]);
  const fromCache = cached.split("\n").filter((line) => line.includes(LIBRARY) && line.includes(LIBRARY_MARK));
  const candidates = [
    fromGcc.trim(),
    ...fromCache.map((line) => line.split("=>").at(-1)!.trim()),
    ...dirs.map((dir) => join(dir, LIBRARY)),
  ];
  const found = candidates.find((path) => path.startsWith("/") && existsSync(path));
  if (!found) {
    throw new Error(`${LIBRARY} was not found: install the gcc runtime (Debian: libgcc-s1, Fedora: libgcc)`);
  }
  return await Deno.realPath(found);
}
