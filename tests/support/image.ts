/**
 * Builds container images as docker archives, without a daemon or a registry.
 *
 * @module
 */
import { createHash } from "node:crypto";
import { buildImageConfig, type ImageSpec, writeLayer } from "../../tools/image.ts";
import { writeTar } from "../../tools/tar.ts";

export type { ImageFile, ImageSpec } from "../../tools/image.ts";

/** Writes the image to `out` as an archive that `docker load` accepts. */
export async function writeImageArchive(spec: ImageSpec, out: string): Promise<void> {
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
