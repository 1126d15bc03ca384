// Owns: noticing that a file changed which the bootstrap names and Envoy does not read again by itself. Must not: ask for a new epoch.

import { findReferencedFiles, type ReferencedFile, type ReloadTrigger } from "../bootstrap/referenced_files.ts";
import { ContentWatch } from "./file_watch.ts";

export interface NamedFilesOptions {
  readonly bootstrapPath: string;
  /** Of `--config-yaml`. */
  readonly configYaml?: string | undefined;
  readonly pollMs?: number;
  /** Changes of these are noticed from now on. */
  readonly watching: (paths: readonly string[]) => void;
  readonly changed: (path: string) => void;
}

/** Follows the bootstrap, and the files with resources, to what they name now. */
export class NamedFilesWatch {
  readonly #watches = new Map<string, () => void>();
  /** Looked at, so that a change of them shows. */
  readonly #known = new Set<string>();
  #told = "";
  readonly #bootstrap: { close(): void };
  readonly #watch: ContentWatch;

  constructor(private readonly options: NamedFilesOptions) {
    this.#watch = new ContentWatch({ pollMs: options.pollMs });
    this.#bootstrap = this.#watch.watch(options.bootstrapPath, () => this.#follow(), () => {});
  }

  close(): void {
    this.#bootstrap.close();
    for (const close of this.#watches.values()) close();
    this.#watches.clear();
  }

  #follow(): void {
    const { bootstrapPath, configYaml } = this.options;
    const named = new Map(findReferencedFiles(bootstrapPath, configYaml).map((file) => [file.path, file]));
    for (const [path, close] of this.#watches) {
      if (named.has(path)) continue;
      close();
      this.#watches.delete(path);
      this.#known.delete(path);
    }
    for (const [path, file] of named) if (!this.#watches.has(path)) this.#watches.set(path, this.#begin(file));
    this.#tell();
  }

  #tell(): void {
    const paths = [...this.#watches.keys()];
    if (paths.some((path) => !this.#known.has(path)) || this.#told === paths.join("\n")) return;
    this.#told = paths.join("\n");
    this.options.watching(paths);
  }

  #begin({ path, readAgain, hasResources }: ReferencedFile): () => void {
    let before: { readonly digest: string | undefined; readonly inodes: Inodes } | undefined;
    const { close } = this.#watch.watch(path, (content, last) => {
      const inodes = inodesOf(path);
      const was = before;
      const digest = content.kind === "usable" ? content.digest : undefined;
      // One that is missing is no news for Envoy until another is there.
      before = { digest: digest ?? was?.digest, inodes };
      if (was === undefined) {
        this.#known.add(path);
        return this.#tell();
      }
      if (digest === undefined || digest === was.digest) return;
      if (hasResources) this.#follow();
      // Envoy reads at a move: what was written after it, into the new file too, it has not seen.
      if (last === "written" || !readsAgain(readAgain, was.inodes, inodes)) this.options.changed(path);
    }, () => {});
    return close;
  }
}

/** Inodes: of the path itself, which may be a link, and of the file that it leads to. */
interface Inodes {
  readonly entry: number | undefined;
  readonly file: number | undefined;
}

function inodesOf(path: string): Inodes {
  const inode = (stat: (path: string) => Deno.FileInfo) => {
    try {
      return stat(path).ino ?? undefined;
    } catch {
      return undefined;
    }
  };
  return { entry: inode(Deno.lstatSync), file: inode(Deno.statSync) };
}

/** Envoy waits for a move, so an edit in place is none of its news. */
function readsAgain(readAgain: ReloadTrigger, before: Inodes, now: Inodes): boolean {
  switch (readAgain) {
    case "never":
      return false;
    case "moved_over":
      return before.entry !== now.entry;
    case "moved_near":
      return before.file !== now.file;
  }
}
