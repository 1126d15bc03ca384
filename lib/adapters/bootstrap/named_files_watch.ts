import { existsSync } from "node:fs";
import { basename } from "node:path";
import { isDeepStrictEqual } from "node:util";
import { buildStatKey } from "../../base/content.ts";
import { STILL_OPEN } from "../../base/open_writes.ts";
import type { Content } from "../../core/model/inputs.ts";
import { ContentWatch, type FileWatch } from "../files/file_watch.ts";
import { watchDirectories } from "../system/inotify.ts";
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
  /** The file's stat when the watch began. With hundreds of files, the first read comes seconds later. */
  readonly firstStat: string | undefined;
  file: ReferencedFile;
  content?: Content;
  /** Whether a change was reported, and not cleared since. */
  isChanged?: boolean;
  /** The same inotify watch that Envoy has, and the serial number of its last event. */
  reloadWatch?: { close(): void };
  reloadSerial?: number;
}

/** Short, because a missing file holds up the checks of others for this long. */
const SETTLE_MS = 20;
const UNREAD: Content = { kind: "unusable", problem: "it changed before its first read" };

/** Watches the files that bootstraps refer to, directly or through xDS resource files. */
export class NamedFilesWatch {
  readonly #entries = new Map<string, Entry>();
  /** What each xDS file names, until it changes. */
  readonly #nested = new Map<string, readonly ReferencedFile[]>();
  /**
   * What earlier versions of the xDS files have named, by path. Envoy may have rejected or missed the update, so such a
   * file counts until it is removed or another epoch serves.
   */
  readonly #earlier = new Map<string, ReferencedFile>();
  readonly #watch: ContentWatch;
  #named: readonly ReferencedFile[] = [];
  #reportedList = "";

  constructor(private readonly options: NamedFilesOptions) {
    this.#watch = new ContentWatch({ pollMs: options.pollMs, settleMs: SETTLE_MS, isStreamed: true });
  }

  /** Watches these files and those that they refer to, instead of the earlier ones. */
  follow(named: readonly ReferencedFile[]): void {
    this.#named = named;
    const files = addNestedFiles([...named, ...this.#earlier.values()], (path) => {
      if (!this.#nested.has(path)) this.#nested.set(path, readNamedFiles(path));
      return this.#nested.get(path)!;
    });
    const paths = new Set(files.map(({ path }) => path));
    for (const [path, entry] of this.#entries) {
      if (paths.has(path)) continue;
      this.#remove(entry);
      this.#clear(entry);
    }
    for (const file of files) {
      const known = this.#entries.get(file.path);
      if (isDeepStrictEqual(known?.file, file)) continue;
      const entry = known ?? this.#add(file);
      entry.file = file;
      this.#watchForReloads(entry);
    }
    this.#reportWatchList();
  }

  /** Call this when another Envoy serves. It has read the xDS files, and resolved the directories that it watches. */
  onNewEpoch(): void {
    this.#earlier.clear();
    this.follow(this.#named);
    for (const entry of this.#entries.values()) this.#watchForReloads(entry);
  }

  /**
   * Resolves once every change so far has been reported: with the problem of a file that is still being written, if
   * any.
   */
  async poll(): Promise<string | undefined> {
    await Promise.all(this.#entries.values().map(({ watch }) => watch.poll()));
    return this.#entries.values().map(({ content }) => content?.kind === "unusable" ? content.problem : "")
      .find((problem) => problem.endsWith(STILL_OPEN));
  }

  close(): void {
    for (const entry of this.#entries.values()) this.#remove(entry);
  }

  #add(file: ReferencedFile): Entry {
    const watch = this.#watch.watch(file.path, (content, serial) => this.#onContent(entry, content, serial));
    const entry: Entry = { file, watch, firstStat: readStatKey(file.path) };
    this.#entries.set(file.path, entry);
    return entry;
  }

  #remove({ file: { path }, watch, reloadWatch }: Entry): void {
    watch.close();
    reloadWatch?.close();
    this.#entries.delete(path);
    this.#nested.delete(path);
  }

  #clear(entry: Entry): void {
    if (entry.isChanged) this.options.onFileCleared(entry.file.path);
    entry.isChanged = false;
  }

  #watchForReloads(entry: Entry): void {
    const { reloadWatch, file: { reloadedOn } } = entry;
    try {
      entry.reloadWatch = reloadedOn && watchDirectories([reloadedOn.directory], (path, change, serial) => {
        if (change !== "moved" || (reloadedOn.name !== undefined && reloadedOn.name !== basename(path!))) return;
        entry.reloadSerial = serial;
        if (entry.content?.kind === "usable") this.#clear(entry);
      });
    } catch {
      // Without the watch, no change counts as reloaded.
    }
    reloadWatch?.close();
  }

  #onContent(entry: Entry, content: Content, serial = Infinity): void {
    const { file: { path }, content: before, reloadSerial = 0 } = entry;
    entry.content = content;
    if (before === undefined) this.#reportWatchList();
    if (before === undefined && entry.firstStat === readStatKey(path)) return;
    if (content.kind === "usable") this.#rereadNestedFiles(path);
    else if (!existsSync(path) && this.#earlier.delete(path)) this.follow(this.#named);
    if (!this.#entries.has(path) || (content.kind === "usable" && reloadSerial >= serial)) return this.#clear(entry);
    entry.isChanged = true;
    this.options.onFileChange(path, before ?? UNREAD, content);
  }

  #rereadNestedFiles(path: string): void {
    const old = this.#nested.get(path);
    if (old === undefined) return;
    for (const file of old) if (existsSync(file.path)) this.#earlier.set(file.path, file);
    this.#nested.set(path, readNamedFiles(path));
    if (!isDeepStrictEqual(old, this.#nested.get(path))) this.follow(this.#named);
  }

  #reportWatchList(): void {
    if (this.#entries.values().some(({ content }) => content === undefined)) return;
    const paths = [...this.#entries.keys()];
    if (this.#reportedList !== paths.join("\n")) this.options.onWatchListChange(paths);
    this.#reportedList = paths.join("\n");
  }
}

function readStatKey(path: string): string | undefined {
  try {
    return buildStatKey(Deno.statSync(path));
  } catch {
    return undefined;
  }
}
