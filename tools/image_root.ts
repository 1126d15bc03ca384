/**
 * Lays out the file systems of the container images for the Dockerfile. Run `setup.py --compile` first.
 *
 *     image_root.ts DIR [--allow-substitute-runtime]
 *
 * DIR/program gets epochd, DIR/operator the operator, and DIR/system the glibc for a base image that has none.
 *
 * @module
 */
import { dirname, join } from "node:path";
import { installedFileMode, manifestName, programFiles } from "../lib/install/manifest.ts";
import { compile, distDir } from "./compile.ts";
import { ALLOW_SUBSTITUTE_FLAG, findToolchain } from "./compile_toolchain.ts";
import { listGlibcFiles } from "./glibc.ts";
import { OWN_PROCESSOR } from "./processor.ts";

export const imageHome = "/usr/local/lib/epochd";

/** The files from dist/ that go into each image, by entry point. libgcc must be in the executable's directory. */
export const IMAGE_FILES = {
  "epochd": [...programFiles, manifestName],
  "epochd-operator": ["libgcc_s.so.1", "epochd-operator"],
} as const;
export type ImageProgram = keyof typeof IMAGE_FILES;

const FOLDERS: Readonly<Record<ImageProgram, string>> = { "epochd": "program", "epochd-operator": "operator" };

export async function buildImageRootFileSystems(directory: string): Promise<void> {
  await compile();
  for (const program of Object.keys(IMAGE_FILES) as ImageProgram[]) {
    const home = join(directory, FOLDERS[program], imageHome);
    for (const name of IMAGE_FILES[program]) {
      await installFile(join(distDir, name), join(home, name), installedFileMode(name));
    }
  }
  const system = join(directory, "system");
  for (const { path, from } of await listGlibcFiles(join(distDir, "epochd"))) {
    await installFile(from, join(system, path), 0o755);
  }
  await Deno.mkdir(join(system, "tmp"));
  await Deno.chmod(join(system, "tmp"), 0o1777);
  await resetFileTimes(directory);
}

/** Recursively sets file times to 0, so that the image layer is reproducible. */
async function resetFileTimes(path: string): Promise<void> {
  if ((await Deno.lstat(path)).isDirectory) {
    for (const { name } of await Array.fromAsync(Deno.readDir(path))) await resetFileTimes(join(path, name));
  }
  await Deno.utime(path, 0, 0);
}

async function installFile(from: string, to: string, mode: number): Promise<void> {
  await Deno.mkdir(dirname(to), { recursive: true });
  await Deno.copyFile(from, to);
  await Deno.chmod(to, mode);
}

if (import.meta.main) {
  // Check here that the runtime is Deno's own, because a build image may bring a toolchain that setup.py has not
  // checked.
  const { substitutePin } = (await findToolchain(OWN_PROCESSOR)).runtime;
  if (substitutePin !== undefined && !Deno.args.includes(ALLOW_SUBSTITUTE_FLAG)) {
    const message =
      `the toolchain has the substitute runtime from the PyPI package ${substitutePin}, not Deno's own. ` +
      "To accept it, pass --build-arg ALLOW_SUBSTITUTE_RUNTIME=true (see docs/releasing.md)\n";
    Deno.stderr.writeSync(new TextEncoder().encode(message));
    Deno.exit(1);
  }
  await buildImageRootFileSystems(Deno.args[0]!);
}
