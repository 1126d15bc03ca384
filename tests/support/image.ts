// Owns: container images made of single files, as docker archives, without a daemon or a registry. Must not: know what is in them.
import { createHash } from "node:crypto";
import { buildImageConfig, type ImageSpec, writeLayer } from "../../tools/image.ts";
import { writeTar } from "../../tools/tar.ts";

export type { ImageFile, ImageSpec } from "../../tools/image.ts";

/** Writes `docker load`able bytes to a file. */
export async function writeImage(spec: ImageSpec, out: string): Promise<void> {
  const layerPath = `${out}.layer`;
  try {
    const config = buildImageConfig(spec, await writeLayer(spec, layerPath));
    const configName = `${createHash("sha256").update(config).digest("hex")}.json`;
    const manifest = [{ Config: configName, RepoTags: [spec.name], Layers: ["layer.tar"] }];
    await writeTar(out, [
      { name: configName, from: config, mode: 0o644 },
      { name: "layer.tar", from: layerPath, mode: 0o644 },
      { name: "manifest.json", from: new TextEncoder().encode(JSON.stringify(manifest)), mode: 0o644 },
    ]);
  } finally {
    await Deno.remove(layerPath).catch(() => {});
  }
}
