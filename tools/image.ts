/**
 * Builds the layer and the configuration of a reproducible single-layer container image from a list of files.
 *
 * @module
 */
import { createHash } from "node:crypto";
import { OWN_PROCESSOR, type Processor, PROCESSORS } from "./processor.ts";
import { writeTar } from "./tar.ts";

export interface ImageFile {
  /** Absolute path in the image, such as `/usr/local/bin/envoy`. Parent directories are created. */
  readonly path: string;
  readonly from: string | Uint8Array;
  readonly mode: number;
}

export interface ImageSpec {
  /** The image name including its tag. */
  readonly name: string;
  readonly files: readonly ImageFile[];
  /** Extra directories to create, mapped to their modes. */
  readonly directories?: Readonly<Record<string, number>>;
  readonly entrypoint?: readonly string[];
  /** `UID:GID` to run as. Defaults to root. */
  readonly user?: string;
  /** CPU architecture of the image. Defaults to this machine's. */
  readonly processor?: Processor;
}

/** Returns the OCI image configuration as JSON. `diffId` is the hex SHA-256 of the uncompressed layer. */
export function buildImageConfig(spec: ImageSpec, diffId: string): Uint8Array<ArrayBuffer> {
  const text = JSON.stringify({
    architecture: PROCESSORS[spec.processor ?? OWN_PROCESSOR].image,
    os: "linux",
    created: "1970-01-01T00:00:00Z",
    config: {
      Env: ["PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin"],
      Entrypoint: spec.entrypoint,
      User: spec.user,
    },
    rootfs: { type: "layers", diff_ids: [`sha256:${diffId}`] },
    history: [{ created: "1970-01-01T00:00:00Z" }],
  });
  return new TextEncoder().encode(text);
}

/** Writes the image's uncompressed layer to `path` and returns its hex SHA-256, the diff ID. */
export async function writeLayer(spec: ImageSpec, path: string): Promise<string> {
  const directories = new Map(Object.entries(spec.directories ?? {}));
  for (const parent of [...directories.keys(), ...spec.files.map((file) => file.path)].flatMap(listParentDirectories)) {
    if (!directories.has(parent)) directories.set(parent, 0o755);
  }
  await writeTar(path, [
    ...[...directories].sort(([a], [b]) => a < b ? -1 : 1).map(([name, mode]) => ({ name: name.slice(1), mode })),
    ...spec.files.toSorted((a, b) => a.path < b.path ? -1 : 1).map((file) => ({ ...file, name: file.path.slice(1) })),
  ]);
  const hash = createHash("sha256");
  for await (const chunk of (await Deno.open(path)).readable) hash.update(chunk);
  return hash.digest("hex");
}

function listParentDirectories(path: string): string[] {
  const parts = path.split("/").slice(1, -1);
  return parts.map((_, index) => `/${parts.slice(0, index + 1).join("/")}`);
}
