// Owns: the images of tests: Envoy as its distroless image has it, and epochd as the Dockerfile makes it. Must not: load them.
import { compile } from "../../tools/compile.ts";
import { listGlibcFiles } from "../../tools/glibc.ts";
import { OWN_PROCESSOR } from "../../tools/processor.ts";
import { buildImageSpec, IMAGE_USER } from "../../tools/release/image.ts";
import { envoyPath, type EnvoyVersion } from "./envoy/envoys.ts";
import { type ImageSpec, writeImage } from "./image.ts";

/** glibc, Envoy, nothing else: no shell, no libgcc. */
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

/** From dist/, which is built where it is not current. */
export async function epochdImage(name: string): Promise<ImageSpec> {
  await compile();
  return await buildImageSpec("epochd", name, OWN_PROCESSOR);
}

export async function operatorImage(name: string): Promise<ImageSpec> {
  await compile();
  return await buildImageSpec("epochd-operator", name, OWN_PROCESSOR);
}

/** Writes each image into the directory and returns the archives' paths. */
export async function writeImages(specs: readonly ImageSpec[], directory: string): Promise<string[]> {
  return await Promise.all(specs.map(async (spec) => {
    const path = `${directory}/${spec.name.replaceAll(/[^a-z0-9.]+/g, "-")}.tar`;
    await writeImage(spec, path);
    return path;
  }));
}
