/**
 * What a container image is made of, from single files: its one layer and its configuration; the same files give the same bytes.
 * Owns both. Must not: know what is in them, or how an image is packed.
 */
import { createHash } from "node:crypto";
import { OWN_PROCESSOR, type Processor, PROCESSORS } from "./processor.ts";
import { writeTar } from "./tar.ts";

export interface ImageFile {
  /** In the image: `/usr/local/bin/envoy`. Directories above it are made. */
  readonly path: string;
  readonly from: string | Uint8Array;
  readonly mode: number;
}

export interface ImageSpec {
  /** With its tag. */
  readonly name: string;
  readonly files: readonly ImageFile[];
  /** Directories that are there though empty, with their modes. */
  readonly directories?: Readonly<Record<string, number>>;
  readonly entrypoint?: readonly string[];
  /** `65532:65532`; absent: root. */
  readonly user?: string;
  /** Default: this machine's. */
  readonly processor?: Processor;
}

/** The configuration as JSON. */
export function imageConfig(spec: ImageSpec, diffId: string): Uint8Array<ArrayBuffer> {
  const text = JSON.stringify({
    architecture: PROCESSORS[spec.processor ?? OWN_PROCESSOR].image,
    os: "linux",
    created: "1970-01-01T00:00:00Z",
    config: {
      Env: ["PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin"],
      ...(spec.entrypoint === undefined ? {} : { Entrypoint: spec.entrypoint }),
      ...(spec.user === undefined ? {} : { User: spec.user }),
    },
    rootfs: { type: "layers", diff_ids: [`sha256:${diffId}`] },
    history: [{ created: "1970-01-01T00:00:00Z" }],
  });
  return new TextEncoder().encode(text);
}

/** An uncompressed layer; its digest is the image's diff id. */
export async function writeLayer(spec: ImageSpec, path: string): Promise<string> {
  const directories = new Map(Object.entries(spec.directories ?? {}));
  for (const parent of [...directories.keys(), ...spec.files.map((file) => file.path)].flatMap(parentsOf)) {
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

function parentsOf(path: string): string[] {
  const parts = path.split("/").slice(1, -1);
  return parts.map((_, index) => `/${parts.slice(0, index + 1).join("/")}`);
}
