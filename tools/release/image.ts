/**
 * Builds the release's multi-arch container images as OCI archives, without a Docker daemon or a registry. They have
 * the same content as the Dockerfile's images.
 *
 * @module
 */
import { createHash } from "node:crypto";
import { createReadStream, createWriteStream, existsSync } from "node:fs";
import { join } from "node:path";
import { pipeline } from "node:stream/promises";
import { createGzip } from "node:zlib";
import { sha256File } from "../../lib/install/file_copy.ts";
import { installedFileMode } from "../../lib/install/manifest.ts";
import { fetchCrossSysroot } from "../compile_toolchain.ts";
import { distDirFor } from "../compile.ts";
import { listGlibcFiles, type SystemFile } from "../glibc.ts";
import { buildImageConfig, type ImageFile, type ImageSpec, writeLayer } from "../image.ts";
import { IMAGE_FILES, imageHome, type ImageProgram } from "../image_root.ts";
import { OWN_PROCESSOR, type Processor, PROCESSORS } from "../processor.ts";
import { writeTar } from "../tar.ts";

/** The non-root user of distroless images. */
export const IMAGE_USER = "65532:65532";

const TYPE = "application/vnd.oci.image";

/** Describes the container image of one program for one CPU architecture. `name` includes the tag. */
export async function buildImageSpec(program: ImageProgram, name: string, processor: Processor): Promise<ImageSpec> {
  const dist = distDirFor(processor);
  const programs = IMAGE_FILES[program].map((file): ImageFile => {
    return { path: `${imageHome}/${file}`, from: join(dist, file), mode: installedFileMode(file) };
  });
  const system = processor === OWN_PROCESSOR
    ? await listGlibcFiles(join(dist, program))
    : await listCrossGlibcFiles(processor);
  return {
    name,
    processor,
    files: [...system.map((file) => ({ ...file, mode: 0o755 })), ...programs],
    directories: { "/tmp": 0o1777 },
    entrypoint: [`${imageHome}/${program}`],
    user: IMAGE_USER,
  };
}

/** Returns a fixed list of glibc files for another CPU architecture, whose loader cannot be run here to list them. */
async function listCrossGlibcFiles(processor: Processor): Promise<readonly SystemFile[]> {
  const libraries = await fetchCrossSysroot(processor);
  const { triplet } = PROCESSORS[processor];
  const loader = processor === "aarch64" ? "/lib/ld-linux-aarch64.so.1" : "/lib64/ld-linux-x86-64.so.2";
  const names = ["libc.so.6", "libdl.so.2", "libm.so.6", "libpthread.so.0", "librt.so.1"];
  return [loader, ...names.map((name) => `/lib/${triplet}/${name}`)].map((path) => {
    return { path, from: join(libraries, path.slice(path.lastIndexOf("/") + 1)) };
  });
}

interface Descriptor {
  readonly mediaType: string;
  readonly digest: string;
  readonly size: number;
}

/** Writes a multi-arch OCI archive to `out`. Push it with `skopeo copy --all oci-archive:OUT docker://...`. */
export async function writeOciArchive(specs: readonly ImageSpec[], work: string, out: string): Promise<void> {
  const blobs = new Map<string, string | Uint8Array>();
  const add = async (mediaType: string, from: string | Uint8Array): Promise<Descriptor> => {
    const hex = typeof from === "string" ? await sha256File(from) : createHash("sha256").update(from).digest("hex");
    if (hex === undefined) throw new Error(`${from} does not exist`);
    blobs.set(hex, from);
    const size = typeof from === "string" ? (await Deno.stat(from)).size : from.length;
    return { mediaType: `${TYPE}.${mediaType}`, digest: `sha256:${hex}`, size };
  };
  const json = (value: unknown) => new TextEncoder().encode(JSON.stringify(value));

  const manifests = [];
  for (const spec of specs) {
    const architecture = PROCESSORS[spec.processor ?? OWN_PROCESSOR].image;
    const layer = join(work, `layer-${architecture}.tar`);
    const config = await add("config.v1+json", buildImageConfig(spec, await writeLayer(spec, layer)));
    await gzipFile(layer, `${layer}.gz`);
    const layers = [await add("layer.v1.tar+gzip", `${layer}.gz`)];
    const manifest = { schemaVersion: 2, mediaType: `${TYPE}.manifest.v1+json`, config, layers };
    manifests.push({ ...await add("manifest.v1+json", json(manifest)), platform: { architecture, os: "linux" } });
  }
  const index = await add("index.v1+json", json({ schemaVersion: 2, mediaType: `${TYPE}.index.v1+json`, manifests }));
  const [, tag] = specs[0]!.name.split(":");
  const top = {
    schemaVersion: 2,
    mediaType: `${TYPE}.index.v1+json`,
    manifests: [{
      ...index,
      annotations: { "io.containerd.image.name": specs[0]!.name, "org.opencontainers.image.ref.name": tag },
    }],
  };
  const files = [
    { name: "oci-layout", from: json({ imageLayoutVersion: "1.0.0" }) },
    { name: "index.json", from: json(top) },
    ...[...blobs].sort(([a], [b]) => a < b ? -1 : 1).map(([hex, from]) => ({ name: `blobs/sha256/${hex}`, from })),
  ];
  await writeTar(out, files.map((file) => ({ ...file, mode: 0o644 })));
}

/** Gzips a file reproducibly, with no file name or timestamp in the header. */
export async function gzipFile(from: string, to: string): Promise<void> {
  if (!existsSync(from)) throw new Error(`${from} does not exist`);
  await pipeline(createReadStream(from), createGzip({ level: 6 }), createWriteStream(to));
}
