import { basename, dirname } from "node:path";
import { identifyFile } from "../../base/content.ts";
import type { Content } from "../../core/model/inputs.ts";
import { ContentWatch, type FileEvent, type FileWatch } from "../files/file_watch.ts";
import { addNestedFiles, readNamedFiles, type ReferencedFile } from "./referenced_files.ts";

export interface NamedFilesOptions {
  readonly pollMs?: number;
  /** Called with the full list of watched files whenever that list changes, once all of them have been read. */
  readonly onWatchListChange: (paths: readonly string[]) => void;
  /** Called for a change that Envoy is not known to reload. */
  readonly onFileChange: (path: string, before: Content, content: Content) => void;
  /** Called when a file's earlier changes no longer matter, because Envoy has reloaded it or nothing refers to it. */
  readonly onFileCleared: (path: string) => void;
}

interface Entry {
  readonly watch: FileWatch;
  reloadedOn?: ReferencedFile["reloadedOn"];
  /** The directory that `reloadedOn` led to when Envoy began to watch it. */
  directoryId?: string;
  content?: Content;
}

/** Watches the files that bootstraps refer to, directly or through xDS resource files. */
export class NamedFilesWatch {
  readonly #entries = new Map<string, Entry>();
  /** What each xDS file names, until it changes. */
  readonly #nested = new Map<string, readonly ReferencedFile[]>();
  readonly #watch: ContentWatch;
  #named: readonly ReferencedFile[] = [];
  #reportedList = "";

  constructor(private readonly options: NamedFilesOptions) {
    this.#watch = new ContentWatch({ pollMs: options.pollMs, isStreamed: true });
  }

  /** Watches these files and those that they refer to, instead of the earlier ones. */
  follow(named: readonly ReferencedFile[]): void {
    this.#named = named;
    const files = addNestedFiles(named, (path) => {
      if (!this.#nested.has(path)) this.#nested.set(path, readNamedFiles(path));
      return this.#nested.get(path)!;
    });
    for (const path of new Set(this.#entries.keys()).difference(new Set(files.map(({ path }) => path)))) {
      this.#entries.get(path)!.watch.close();
      this.#entries.delete(path);
      this.#nested.delete(path);
      this.options.onFileCleared(path);
    }
    for (const { path, reloadedOn } of files) {
      const entry = this.#entries.get(path) ??
        { watch: this.#watch.watch(path, (content, last) => this.#onContent(path, content, last)) };
      const isSameDirectory = entry.reloadedOn?.directory === reloadedOn?.directory;
      if (!isSameDirectory) entry.directoryId = reloadedOn && identifyFile(reloadedOn.directory);
      entry.reloadedOn = reloadedOn;
      this.#entries.set(path, entry);
    }
    this.#reportWatchList();
  }

  /** Call this when another Envoy serves. It has resolved the directories that it watches again. */
  onNewEpoch(): void {
    for (const entry of this.#entries.values()) {
      entry.directoryId = entry.reloadedOn && identifyFile(entry.reloadedOn.directory);
    }
  }

  /** Resolves once every change so far has been reported. */
  async poll(): Promise<void> {
    await Promise.all(this.#entries.values().map(({ watch }) => watch.poll()));
  }

  close(): void {
    for (const { watch } of this.#entries.values()) watch.close();
    this.#entries.clear();
  }

  #onContent(path: string, content: Content, last: FileEvent | undefined): void {
    const entry = this.#entries.get(path)!;
    const before = entry.content;
    entry.content = content;
    if (before === undefined) return this.#reportWatchList();
    if (content.kind === "usable" && this.#nested.delete(path)) this.follow(this.#named);
    if (content.kind === "usable" && isReloadedBy(entry, last)) this.options.onFileCleared(path);
    else this.options.onFileChange(path, before, content);
  }

  #reportWatchList(): void {
    if (this.#entries.values().some(({ content }) => content === undefined)) return;
    const paths = [...this.#entries.keys()];
    if (this.#reportedList !== paths.join("\n")) this.options.onWatchListChange(paths);
    this.#reportedList = paths.join("\n");
  }
}

/** Whether Envoy's own watch has received the event that brought the file's content. */
function isReloadedBy({ reloadedOn, directoryId }: Entry, event: FileEvent | undefined): boolean {
  if (directoryId === undefined || event?.change !== "moved") return false;
  const name = basename(event.path);
  return identifyFile(dirname(event.path)) === directoryId && (reloadedOn?.name ?? name) === name;
}
