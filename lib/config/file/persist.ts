import { dirname } from "node:path";
import { readText, sha256 } from "../../base/content.ts";
import { describeError } from "../../base/errors.ts";
import { writeNewFile } from "../../base/new_file.ts";
import { syncDirectory } from "../../base/sync_directory.ts";

export type Persisted =
  | { readonly kind: "written"; readonly digest: string }
  | { readonly kind: "refused"; readonly name: "config_read_only" | "config_file_changed"; readonly detail: string };

/**
 * Atomically replaces the content of a configuration file, keeping its mode and owner. Refuses if the file is read-only
 * or was edited in the meantime.
 *
 * @param expectedDigest SHA-256 of the content on which `text` is based.
 */
export async function replaceConfigFile(path: string, text: string, expectedDigest: string): Promise<Persisted> {
  const refuse = (name: "config_read_only" | "config_file_changed", detail: string): Persisted => {
    return { kind: "refused", name, detail };
  };
  const refuseAsChanged = () =>
    refuse(
      "config_file_changed",
      `${path} was edited since epochd read it: reload it first, or use --no-persist (API: persist=false)`,
    );
  const refuseAsReadOnly = (cause: string) =>
    refuse(
      "config_read_only",
      `write ${path}: ${cause}; with --no-persist (API: persist=false) the change applies until epochd exits`,
    );
  let target: string;
  let info: Deno.FileInfo;
  try {
    // If the path is a symlink, replace its target and keep the link.
    target = await Deno.realPath(path);
    info = await Deno.stat(target);
  } catch (error) {
    return refuseAsReadOnly(describeError(error));
  }
  // Respect a read-only mode even as root, who could write to the file anyway.
  if (((info.mode ?? 0o200) & 0o222) === 0) {
    return refuseAsReadOnly(`it is read-only (mode ${formatFileMode(info.mode)})`);
  }
  const temporary = `${target}.epochd-${Deno.pid}.tmp`;
  try {
    await Deno.remove(temporary).catch(() => {});
    await writeNewFile(temporary, [new TextEncoder().encode(text)], {
      mode: (info.mode ?? 0o644) & 0o7777,
      owner: { uid: info.uid!, gid: info.gid! },
    });
    // Check for a concurrent edit as late as possible. A race of microseconds remains before the rename.
    if (sha256(await readText(target)) !== expectedDigest) {
      await Deno.remove(temporary);
      return refuseAsChanged();
    }
    await Deno.rename(temporary, target);
  } catch (error) {
    await Deno.remove(temporary).catch(() => {});
    return refuseAsReadOnly(describeError(error));
  }
  // Ignore file systems that cannot sync a directory. The content is already synced, and the rename is atomic.
  await syncDirectory(dirname(target)).catch(() => {});
  return { kind: "written", digest: sha256(text) };
}

function formatFileMode(mode: number | null): string {
  return ((mode ?? 0) & 0o7777).toString(8).padStart(4, "0");
}
