// Owns: putting a new text into epochd.yaml: whole or not at all, with its mode and owner, and never over an edit that epochd has not read.
// Must not: know what the text says.

import { dirname } from "node:path";
import { readText, sha256 } from "../../base/content.ts";
import { reason } from "../../base/errors.ts";
import { writeNewFile } from "../../base/new_file.ts";
import { syncDirectory } from "../../base/sync_directory.ts";

export type Persisted =
  | { readonly kind: "written"; readonly digest: string }
  | { readonly kind: "refused"; readonly name: "config_read_only" | "config_file_changed"; readonly detail: string };

/** `expectedDigest`: of the text that the new one was made from. */
export async function replaceConfigFile(path: string, text: string, expectedDigest: string): Promise<Persisted> {
  const no = (name: "config_read_only" | "config_file_changed", detail: string): Persisted => {
    return { kind: "refused", name, detail };
  };
  const changed = () =>
    no(
      "config_file_changed",
      `${path} was edited since epochd read it: reload it first, or leave it alone by --no-persist (API: persist=false)`,
    );
  const readOnly = (why: string) =>
    no(
      "config_read_only",
      `write ${path}: ${why}; with --no-persist (API: persist=false) the change applies until epochd ends`,
    );
  let target: string;
  let info: Deno.FileInfo;
  try {
    // A link stays a link: what it leads to is replaced.
    target = await Deno.realPath(path);
    info = await Deno.stat(target);
  } catch (error) {
    return readOnly(reason(error));
  }
  // Root may write anyway, but a file is read-only because its owner wants it to stay as it is.
  if (((info.mode ?? 0o200) & 0o222) === 0) return readOnly(`it is read-only (mode ${octal(info.mode)})`);
  const temporary = `${target}.epochd-${Deno.pid}.tmp`;
  try {
    await Deno.remove(temporary).catch(() => {});
    await writeNewFile(temporary, [new TextEncoder().encode(text)], {
      mode: (info.mode ?? 0o644) & 0o7777,
      owner: { uid: info.uid!, gid: info.gid! },
    });
    // Checked last: another process can still write between this and the rename, within microseconds.
    if (sha256(await readText(target)) !== expectedDigest) {
      await Deno.remove(temporary);
      return changed();
    }
    await Deno.rename(temporary, target);
  } catch (error) {
    await Deno.remove(temporary).catch(() => {});
    return readOnly(reason(error));
  }
  // The content is synced, and the rename is atomic: a file system that can't do more has done enough.
  await syncDirectory(dirname(target)).catch(() => {});
  return { kind: "written", digest: sha256(text) };
}

function octal(mode: number | null): string {
  return ((mode ?? 0) & 0o7777).toString(8).padStart(4, "0");
}
