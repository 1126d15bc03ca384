/**
 * Container images for tests: Envoy as in its distroless image, and epochd as built by the Dockerfile.
 *
 * @module
 */
import { compile } from "../../tools/compile.ts";
import { listGlibcFiles } from "../../tools/glibc.ts";
import { OWN_PROCESSOR } from "../../tools/processor.ts";
import { buildImageSpec, IMAGE_USER } from "../../tools/release/image.ts";
import { envoyPath, type EnvoyVersion } from "./envoy/envoys.ts";
import { type ImageSpec, writeImageArchive } from "./image.ts";

/** Describes an image that contains only glibc and Envoy. It has no shell and no libgcc. */
export async function envoyImage(version: EnvoyVersion, name: string): Promise<ImageSpec> {
  const envoy = envoyPath(version);
  return {
    name,
    files: [
      ...(await listGlibcFiles(envoy)).map((file) => ({ ...file, mode: 0o755 })),
      { path: "/usr/local/bin/envoy", from: envoy, mode: 0o755 },
    ],
    directories: { "/tmp": 0o1777, "/etc/envoy": 0o755 },
    entrypoint: ["/usr/local/bin/envoy"],
    user: IMAGE_USER,
  };
}

/** Describes the epochd image, rebuilding dist/ first if it is out of date. */
export async function epochdImage(name: string): Promise<ImageSpec> {
  await compile();
  return await buildImageSpec("epochd", name, OWN_PROCESSOR);
}

export async function operatorImage(name: string): Promise<ImageSpec> {
  await compile();
  return await buildImageSpec("epochd-operator", name, OWN_PROCESSOR);
}

/** Writes each image as an archive in `directory` and returns the paths. */
export async function writeImageArchives(specs: readonly ImageSpec[], directory: string): Promise<string[]> {
  return await Promise.all(specs.map(async (spec) => {
    const path = `${directory}/${spec.name.replaceAll(/[^a-z0-9.]+/g, "-")}.tar`;
    await writeImageArchive(spec, path);
    return path;
  }));
}
