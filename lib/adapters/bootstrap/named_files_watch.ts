import { findFilesReferencedBy, type ReferencedFile, type ReloadTrigger } from "./referenced_files.ts";
import { ContentWatch } from "../files/file_watch.ts";

export interface NamedFilesOptions {
  readonly pollMs?: number;
  /** Called with the full list of watched files whenever that list changes. */
  readonly onWatchListChange: (paths: readonly string[]) => void;
  readonly onFileChange: (path: string) => void;
}

/**
 * Watches the files that the bootstrap refers to, directly or through xDS resource files, and reports the changes that
 * Envoy would not reload by itself.
 */
export class NamedFilesWatch {
  readonly #watches = new Map<string, () => void>();
  /** Files whose initial content has been read, so that changes to them can be detected. */
  readonly #known = new Set<string>();
  #reportedList = "";
  #texts: readonly string[] = [];
  readonly #watch: ContentWatch;

  constructor(private readonly options: NamedFilesOptions) {
    this.#watch = new ContentWatch({ pollMs: options.pollMs });
  }

  /** Watches the files that these bootstraps and values of `--config-yaml` refer to, instead of the earlier ones. */
  follow(texts: readonly string[]): void {
    // Parsing blocks the event loop for about 1 ms per kilobyte.
    if (texts.join() === this.#texts.join()) return;
    this.#texts = texts;
    this.#updateWatches();
  }

  close(): void {
    for (const close of this.#watches.values()) close();
    this.#watches.clear();
  }

  #updateWatches(): void {
    const named = new Map(findFilesReferencedBy(this.#texts).map((file) => [file.path, file]));
    for (const [path, close] of this.#watches) {
      if (named.has(path)) continue;
      close();
      this.#watches.delete(path);
      this.#known.delete(path);
    }
    for (const [path, file] of named) if (!this.#watches.has(path)) this.#watches.set(path, this.#watchFile(file));
    this.#reportWatchList();
  }

  #reportWatchList(): void {
    const paths = [...this.#watches.keys()];
    if (paths.some((path) => !this.#known.has(path)) || this.#reportedList === paths.join("\n")) return;
    this.#reportedList = paths.join("\n");
    this.options.onWatchListChange(paths);
  }

  #watchFile({ path, readAgain, hasResources }: ReferencedFile): () => void {
    let before: { readonly digest: string | undefined; readonly inodes: Inodes } | undefined;
    const { close } = this.#watch.watch(path, (content, last) => {
      const inodes = readInodes(path);
      const previous = before;
      const digest = content.kind === "usable" ? content.digest : undefined;
      // Keep the last digest while the file is missing: nothing changes for Envoy until a new file appears.
      before = { digest: digest ?? previous?.digest, inodes };
      if (previous === undefined) {
        this.#known.add(path);
        return this.#reportWatchList();
      }
      if (digest === undefined || digest === previous.digest) return;
      if (hasResources) this.#updateWatches();
      // Report the change only if Envoy will not reload the file by itself. Envoy reloads on a rename, but not on a
      // later write in place.
      if (last !== "moved" || !isReloadedByEnvoy(readAgain, previous.inodes, inodes)) this.options.onFileChange(path);
    }, () => {});
    return close;
  }
}

/** The inode of a path's own directory entry, which may be a symlink, and the inode of the file that it resolves to. */
interface Inodes {
  readonly entry: number | undefined;
  readonly file: number | undefined;
}

function readInodes(path: string): Inodes {
  const inode = (stat: (path: string) => Deno.FileInfo) => {
    try {
      return stat(path).ino ?? undefined;
    } catch {
      return undefined;
    }
  };
  return { entry: inode(Deno.lstatSync), file: inode(Deno.statSync) };
}

/**
 * Returns whether Envoy reloads the file by itself after this change. Envoy reacts only to moves, not to edits in
 * place.
 */
function isReloadedByEnvoy(reloadTrigger: ReloadTrigger, oldInodes: Inodes, newInodes: Inodes): boolean {
  switch (reloadTrigger) {
    case "never":
      return false;
    case "moved_over":
      return oldInodes.entry !== newInodes.entry;
    case "moved_near":
      return oldInodes.file !== newInodes.file;
  }
}
