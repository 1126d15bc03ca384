/**
 * Builds dist/release/: a tar.gz, a deb and an rpm for each CPU architecture, the multi-arch container images, the
 * chart, an SBOM and SHA256SUMS. It signs them if MINISIGN_SECRET_KEY is set. The build is reproducible (see
 * docs/releasing.md).
 *
 *     release.ts [--allow-substitute-runtime]
 *
 * @module
 */
import { join } from "node:path";
import config from "../deno.json" with { type: "json" };
import { sha256File } from "../lib/install/file_copy.ts";
import { compile, distDir, distDirFor } from "./compile.ts";
import { ALLOW_SUBSTITUTE_FLAG, findToolchain } from "./compile_toolchain.ts";
import { IMAGE_FILES, type ImageProgram } from "./image_root.ts";
import { OWN_PROCESSOR, type Processor, PROCESSORS } from "./processor.ts";
import { type ArchiveFile, packageHelmChart, writeTarGz } from "./release/archive.ts";
import { listReleaseFiles, SIGNATURE } from "./release/content.ts";
import { buildImageSpec, writeOciArchive } from "./release/image.ts";
import { buildDebAndRpmPackages } from "./release/packages.ts";
import { generateSbom } from "./release/sbom.ts";
import { createSigner } from "./release/signing.ts";
import { captureStdout, runPython } from "./run.ts";
import { projectDir } from "./toolchain.ts";

export const releaseDir: string = join(distDir, "release");
const SUMS = "SHA256SUMS";
const NAME = `epochd-${config.version}`;

/**
 * Builds all release artifacts.
 *
 * @throws If Deno's download site cannot be reached and `allowsSubstitute` is false.
 */
export async function buildRelease(allowsSubstitute: boolean): Promise<void> {
  await runPython("tools/setup.py", "--compile", "--no-envoy", ...(allowsSubstitute ? [ALLOW_SUBSTITUTE_FLAG] : []));
  const processors = Object.keys(PROCESSORS) as Processor[];
  const signer = createSigner(Deno.env);
  const timeSeconds = await getReleaseTimeSeconds();
  const work = join(distDir, ".release");
  const out = join(work, "out");
  await removeIfExists(work);
  await Deno.mkdir(out, { recursive: true });

  for (const processor of processors) {
    const { image } = PROCESSORS[processor];
    await compile(processor);
    const signature = await signer?.sign(join(distDirFor(processor), "epochd"), `epochd ${config.version} ${image}`);
    const content = await listReleaseFiles(processor, signature);
    const archived = content.filter((file): file is ArchiveFile & typeof file => file.path !== undefined);
    const folder = `${NAME}-linux-${image}`;
    await writeTarGz(folder, archived, join(out, `${folder}.tar.gz`));
    await buildDebAndRpmPackages({ processor, content, timeSeconds, work, out });
  }
  for (const program of Object.keys(IMAGE_FILES) as ImageProgram[]) {
    const name = `${program}:${config.version}`;
    const images = await Promise.all(processors.map((one) => buildImageSpec(program, name, one)));
    await writeOciArchive(images, work, join(out, `${program}-${config.version}-image.tar`));
  }
  await packageHelmChart(join(out, `${NAME}.tgz`));
  const { runtime } = await findToolchain(OWN_PROCESSOR);
  await Deno.writeTextFile(join(out, `${NAME}.cdx.json`), await generateSbom(runtime, timeSeconds));

  const names = Array.from(Deno.readDirSync(out), ({ name }) => name).sort();
  const digests = await Promise.all(names.map((name) => sha256File(join(out, name))));
  await Deno.writeTextFile(join(out, SUMS), names.map((name, at) => `${digests[at]}  ${name}\n`).join(""));
  if (signer !== undefined) {
    const signature = await signer.sign(join(out, SUMS), `epochd ${config.version}`);
    await Deno.writeTextFile(join(out, SUMS + SIGNATURE), signature);
  }
  await removeIfExists(releaseDir);
  await Deno.rename(out, releaseDir);
  await removeIfExists(work);
}

/** Returns SOURCE_DATE_EPOCH or else the commit time, in Unix seconds, so that the build is reproducible. */
async function getReleaseTimeSeconds(): Promise<number> {
  const configured = Deno.env.get("SOURCE_DATE_EPOCH");
  return Number(configured ?? (await captureStdout("git", ["-C", projectDir, "log", "-1", "--format=%ct"])).trim());
}

async function removeIfExists(path: string): Promise<void> {
  await Deno.remove(path, { recursive: true }).catch((error) => {
    if (!(error instanceof Deno.errors.NotFound)) throw error;
  });
}

if (import.meta.main) {
  const write = (text: string) => Deno.stdout.writeSync(new TextEncoder().encode(text));
  const unknown = Deno.args.find((arg) => arg !== ALLOW_SUBSTITUTE_FLAG);
  if (unknown !== undefined) {
    Deno.stderr.writeSync(
      new TextEncoder().encode(`release: ${unknown}: expected ${ALLOW_SUBSTITUTE_FLAG} or nothing\n`),
    );
    Deno.exit(2);
  }
  try {
    await buildRelease(Deno.args.includes(ALLOW_SUBSTITUTE_FLAG));
    write(await Deno.readTextFile(join(releaseDir, SUMS)));
    const isSigned = Array.from(Deno.readDirSync(releaseDir)).some(({ name }) => name.endsWith(SIGNATURE));
    write(`built ${releaseDir}, ${isSigned ? "signed" : "not signed (MINISIGN_SECRET_KEY is not set)"}\n`);
  } catch (error) {
    Deno.stderr.writeSync(new TextEncoder().encode(`release: ${error instanceof Error ? error.message : error}\n`));
    Deno.exit(1);
  }
}
