/**
 * Builds the executables (epochd, epochd-probe, epochd-relay, epochd-operator), libgcc_s.so.1 and
 * SHA256SUMS into dist/. Does nothing if the inputs are unchanged. `--arch arm64` cross-compiles into dist/arm64/.
 * epochd-probe-portable is the TypeScript version of the native probe, for systems where that one cannot run.
 *
 * Requires the toolchain that `setup.py --compile` installs. @module
 */
import { createHash } from "node:crypto";
import { existsSync, rmSync } from "node:fs";
import { basename, join, relative } from "node:path";
import { type Build, buildFile } from "../lib/base/build.ts";
import { sha256File as sha256Of } from "../lib/install/file_copy.ts";
import { formatManifest, type Manifest, manifestName, programFiles } from "../lib/install/manifest.ts";
import { findToolchain, LIBRARY, type Toolchain } from "./compile_toolchain.ts";
import { buildNativeProbe, zig } from "./native/probe.ts";
import { buildRelayExecutable } from "./native/relay.ts";
import { OWN_PROCESSOR, parseCpuArchitecture, type Processor, PROCESSORS } from "./processor.ts";
import { captureStdout, run } from "./run.ts";
import { projectDir, toolsDir } from "./toolchain.ts";

export const distDir: string = join(projectDir, "dist");

/** Returns the output directory for an architecture: dist/ for the host's, and a subdirectory for any other. */
export function distDirFor(processor: Processor): string {
  return processor === OWN_PROCESSOR ? distDir : join(distDir, PROCESSORS[processor].image);
}

const PROGRAMS = [
  { entry: "main.ts", executable: "epochd" },
  { entry: "probe.ts", executable: "epochd-probe-portable" },
  { entry: "operator.ts", executable: "epochd-operator" },
] as const;
const NATIVE_PROBE = "epochd-probe";
const RELAY = "epochd-relay";
const TOOLS = [
  "compile",
  "compile_toolchain",
  "native/probe",
  "native/relay",
  "processor",
  "run",
].map((name) => `tools/${name}.ts`);
export const INPUTS: readonly string[] = [
  "main.ts",
  "probe.ts",
  "operator.ts",
  "lib",
  "deno.json",
  "deno.lock",
  ...TOOLS,
];

/** Builds all executables for an architecture. Returns false if they were already up to date. */
export async function compile(processor: Processor = OWN_PROCESSOR): Promise<boolean> {
  const output = distDirFor(processor);
  await Deno.mkdir(distDir, { recursive: true });
  using lock = await Deno.open(join(distDir, ".lock"), { create: true, write: true });
  await lock.lock(true);

  const toolchain = await findToolchain(processor);
  const built: Build = {
    commit: await findLastCommitChangingPaths(INPUTS),
    bundler: Deno.version.deno,
    substitutePin: toolchain.runtime.substitutePin,
  };
  const digest = await hashBuildInputs(toolchain, built);
  const stamp = join(output, ".digest");
  const names = [
    ...PROGRAMS.map((program) => program.executable),
    NATIVE_PROBE,
    RELAY,
    LIBRARY,
    manifestName,
  ];
  const isBuilt = [stamp, ...names.map((name) => join(output, name))].every((path) => existsSync(path));
  if (isBuilt && await Deno.readTextFile(stamp) === digest) return false;

  const work = join(output, ".work");
  rmSync(work, { recursive: true, force: true });
  await Deno.mkdir(work, { recursive: true });
  await buildRelayExecutable(join(work, RELAY), `${processor}-linux-musl`);
  const record = { ...built, relaySha256: await sha256Of(join(work, RELAY)) };
  // Build sequentially: two first-time `deno bundle` runs conflict in Deno's esbuild cache.
  for (const { entry, executable } of PROGRAMS) await buildExecutable(entry, join(work, executable), toolchain, record);
  await buildNativeProbe(join(work, NATIVE_PROBE), `${processor}-linux-musl`);
  await Deno.copyFile(toolchain.library, join(work, LIBRARY));
  const digests = await Promise.all(programFiles.map(async (name) => [name, await sha256Of(join(work, name))]));
  await Deno.writeTextFile(join(work, manifestName), formatManifest(Object.fromEntries(digests) as Manifest));

  // Remove the stamp while old and new outputs are mixed, so that a build killed here is repeated.
  rmSync(stamp, { force: true });
  for (const name of names) await Deno.rename(join(work, name), join(output, name));
  await Deno.writeTextFile(join(work, "digest"), digest);
  await Deno.rename(join(work, "digest"), stamp);
  rmSync(work, { recursive: true });
  return true;
}

/**
 * V8 flags tuned for a small heap and for code that mostly runs only a few times. Measurements are in
 * docs/design/adr/0005-footprint.md.
 */
const V8_FLAGS = [
  // By default V8 grows the young generation to 16 MB or more and never shrinks it.
  "--max-semi-space-size=1",
  // Each V8 helper thread would retain its own memory.
  "--single-threaded",
  // Start profiling and optimizing functions later than V8's browser defaults.
  "--no-maglev",
  "--invocation-count-for-feedback-allocation=32",
  "--invocation-count-for-turbofan=30000",
];

async function buildExecutable(
  entry: string,
  output: string,
  { bundler, compiler, denort }: Toolchain,
  built: Build,
): Promise<void> {
  const bundle = `${output}.bundle`;
  // Split the bundle so that each command evaluates only the code it uses. In a single file, every `node:` import would
  // run at startup.
  await runDeno(bundler, ["bundle", "--quiet", "--code-splitting", "--outdir", bundle, entry]);
  // Disable the code cache: epochd often runs as root, and Deno would read the cache from a predictable path in /tmp.
  const flags = ["--quiet", "--allow-all", "--no-check", "--no-config", "--no-lock", "--no-code-cache"];
  flags.push(`--v8-flags=${V8_FLAGS.join(",")}`);
  const [main, record] = [join(bundle, entry.replace(/\.ts$/, ".js")), join(bundle, buildFile)];
  await Deno.writeTextFile(record, JSON.stringify(built));
  // The executable embeds the mtimes of these files. Fix them so that the build is reproducible.
  const timeSeconds = Number(Deno.env.get("SOURCE_DATE_EPOCH") ?? 0);
  for (const path of listFiles(bundle)) await Deno.utime(path, timeSeconds, timeSeconds);
  // Include every chunk explicitly: Deno 2.6.10 silently omits a lazily imported module that it cannot parse.
  const included = listFiles(bundle).flatMap((path) => ["--include", path]);
  await runDeno(compiler, ["compile", ...flags, ...included, "--output", output, main], { DENORT_BIN: denort });
}

async function hashBuildInputs({ compiler, denort, library }: Toolchain, built: Build): Promise<string> {
  const hash = createHash("sha256").update(JSON.stringify(built));
  for (const path of INPUTS.flatMap((input) => listFiles(join(projectDir, input)))) {
    const name = relative(projectDir, path);
    const text = await Deno.readTextFile(path);
    assertNoDynamicPackageImport(name, text);
    assertNoNamedZodImport(name, text);
    hash.update(`${name}\0${text}\0`);
  }
  for (const path of [compiler, denort, zig, library]) {
    const { size, mtime } = await Deno.stat(path);
    hash.update(`${path}\0${size}\0${mtime?.getTime()}\0`);
  }
  return hash.digest("hex");
}

/**
 * Returns the last commit that changed `inputs`, with `+changes` if they have uncommitted edits. Without a git
 * repository, as in an image build, returns EPOCHD_COMMIT.
 */
async function findLastCommitChangingPaths(inputs: readonly string[]): Promise<string> {
  const git = async (...args: string[]) =>
    (await captureStdout("git", ["-C", projectDir, ...args, "--", ...inputs])).trim();
  const commit = await git("log", "-1", "--format=%H");
  if (commit === "") return Deno.env.get("EPOCHD_COMMIT") || "unknown";
  return await git("status", "--porcelain") === "" ? commit : `${commit}+changes`;
}

/**
 * Throws if a source file imports a package dynamically. In a split bundle, a dynamically imported CommonJS package
 * loses its named exports, and only the compiled executable would fail.
 */
function assertNoDynamicPackageImport(name: string, text: string): void {
  const found = text.match(/\bimport\(\s*"(?![./]|node:)([^"]+)"/)?.[1];
  if (found) {
    throw new Error(
      `${name} imports "${found}" dynamically: import it statically in a separate file, and import that file dynamically`,
    );
  }
}

/**
 * Throws if a source file imports `{ z }` from zod. That import bundles the messages of forty languages, which costs 20
 * ms at startup and 5 MB of memory.
 */
function assertNoNamedZodImport(name: string, text: string): void {
  if (/\bimport \{[^}]*\bz\b[^}]*\} from "zod(\/mini)?"/.test(text)) {
    throw new Error(`${name} imports { z } from "zod": write import * as z from "zod"`);
  }
}

function listFiles(path: string): string[] {
  if (!Deno.statSync(path).isDirectory) return [path];
  return Array.from(Deno.readDirSync(path), (entry) => join(path, entry.name)).sort().flatMap(listFiles);
}

async function runDeno(command: string, args: readonly string[], env: Record<string, string> = {}): Promise<void> {
  // Use a fixed cache directory for each Deno version, because the bundle names its modules by their cache path.
  await run(command, args, { cwd: projectDir, env: { DENO_DIR: join(toolsDir, "cache", basename(command)), ...env } });
}

if (import.meta.main) Deno.exit(await main(Deno.args));

async function main([flag, name = "", ...rest]: readonly string[]): Promise<number> {
  const processor = flag === undefined ? OWN_PROCESSOR : flag === "--arch" ? parseCpuArchitecture(name) : undefined;
  if (processor === undefined || rest.length > 0) {
    printError(`invalid arguments "${[flag, name, ...rest].join(" ")}": expected none, or --arch with amd64 or arm64`);
    return 2;
  }
  try {
    const text = (await compile(processor))
      ? `built ${distDirFor(processor)}`
      : `${distDirFor(processor)} is up to date`;
    Deno.stdout.writeSync(
      new TextEncoder().encode(`${text}\n`),
    );
    return 0;
  } catch (error) {
    printError(error instanceof Error ? error.message : String(error));
    return 1;
  }
}

function printError(text: string): void {
  Deno.stderr.writeSync(new TextEncoder().encode(`compile: ${text}\n`));
}
