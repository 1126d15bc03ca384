/**
 * Detects changes to a file's content with inotify, and polls as a fallback.
 *
 * @module
 */

import type { WatchedContent } from "../../runtime/service/ports.ts";
import { buildStatKey, type FileContent, hashFile, readAndHashFile } from "../../base/content.ts";
import type { BinaryDigests, BinaryInspection } from "./binary_digests.ts";
import { type ChangeListener, flushInotifyEvents, watchDirectories } from "../system/inotify.ts";
import { isMountPoint } from "../system/mounts.ts";
import { findWatchPoints, hasSameDirectories, type WatchPoints } from "./watch_points.ts";
import { describeError } from "../../base/errors.ts";
import { WriteTracker } from "../../base/open_writes.ts";
import { TaskQueue } from "../../base/task_queue.ts";
import type { Content } from "../../core/model/inputs.ts";
import type { WatchMode } from "../../core/model/desired.ts";

/** Strategy for reading one kind of watched file: a small configuration file or a large binary. */
interface ReadStrategy {
  read(path: string): Promise<Content>;
  /** If true, the file is read after every inotify event. If false, it is read only when its stat has changed. */
  readonly readAtEvents: boolean;
  /** If true, writing the file may take seconds, so it is read only after its stat has stopped changing. */
  readonly waitsForStableStat: boolean;
  /** Runs deferred work. Called when a poll finds the file unchanged. */
  onIdle?(): Promise<void>;
}

/** Small files are read after every event, because two writes in the same kernel tick can leave the stat unchanged. */
const smallFileStrategy = { readAtEvents: true, waitsForStableStat: false };

/** Returns the digest of a file or binary, or why it cannot be used. */
export function toContent(file: FileContent | BinaryInspection): Content {
  return file.kind === "unusable"
    ? { kind: "unusable", problem: file.problem }
    : { kind: "usable", digest: file.digest };
}

async function readStreamed(path: string): Promise<Content> {
  const file = await hashFile(path);
  return "digest" in file ? { kind: "usable", ...file } : { kind: "unusable", ...file };
}

function createExecutableReadStrategy(binaries: BinaryDigests): ReadStrategy {
  return {
    readAtEvents: false,
    waitsForStableStat: true,
    read: (path) => binaries.checkExecutableAndGetDigest(path).then(toContent),
    onIdle: () => binaries.hashPendingBinaries(),
  };
}

/** Interval at which a watched file is polled, in case inotify is unavailable or misses a change. */
export const FILE_POLL_MS = 10_000;

/** How many files of one `ContentWatch` are checked at a time. Each check occupies a thread and a descriptor. */
const MAX_CONCURRENT_CHECKS = 4;

export interface ContentWatchOptions {
  /** Hash the files without holding them in memory. `onRead` is then not called. */
  readonly isStreamed?: boolean;
  /** Set this if the watched file is an Envoy binary. Its content is then identified through this digest cache. */
  readonly binaries?: BinaryDigests;
  /** Called with each content that is read from a small file, before that is reported. */
  readonly onRead?: (file: FileContent) => void;
  /** Report a rewritten file even if its content is as last reported, for a listener that also reads it itself. */
  readonly reportsRewrites?: boolean;
  /**
   * Poll interval. Polling catches changes that inotify misses (network file systems), and is the only detection while
   * the inotify watch cannot be set up.
   */
  readonly pollMs?: number;
  readonly settleMs?: number;
  readonly watchDirectories?: typeof watchDirectories;
}

type WatchSettings = Required<Omit<ContentWatchOptions, "binaries" | "onRead" | "isStreamed">> & {
  readonly checks: TaskQueue;
};

/** The watch of one file. */
export interface FileWatch {
  /** Checks the file now, and resolves once any change has been reported. */
  poll(): Promise<void>;
  close(): void;
}

/**
 * Receives a watched file's new content. `serial` is of the inotify event that brought it, unless a poll has found it.
 */
export type ContentListener = (content: Content, serial?: number) => void;

/** Watches files. Each watch reports the file's digest once at the start and again whenever the content changes. */
export class ContentWatch implements WatchedContent {
  readonly #strategy: ReadStrategy;
  readonly #settings: WatchSettings;

  constructor(options: ContentWatchOptions = {}) {
    const read = async (path: string) => {
      const file = await readAndHashFile(path);
      options.onRead?.(file);
      return toContent(file);
    };
    this.#strategy = options.binaries === undefined
      ? { ...smallFileStrategy, read: options.isStreamed ? readStreamed : read }
      : createExecutableReadStrategy(options.binaries);
    this.#settings = withDefaults(options);
  }

  watch(
    path: string,
    onContentChange: ContentListener,
    mode?: (mode: WatchMode, reason: string) => void,
  ): FileWatch {
    const watch = new PathWatch(path, this.#strategy, this.#settings, onContentChange, mode);
    return { poll: () => watch.poll(), close: () => watch.close() };
  }
}

function withDefaults(options: ContentWatchOptions): WatchSettings {
  return {
    checks: new TaskQueue(MAX_CONCURRENT_CHECKS),
    pollMs: options.pollMs ?? FILE_POLL_MS,
    settleMs: options.settleMs ?? 200,
    reportsRewrites: options.reportsRewrites ?? false,
    watchDirectories: options.watchDirectories ?? watchDirectories,
  };
}

/** The text of a watched file, which may be empty. */
export type WatchedText = { readonly kind: "read"; readonly text: string } | Extract<Content, { kind: "unusable" }>;

export interface TextWatch {
  /** Resolves after the first report. */
  readonly first: Promise<void>;
  close(): void;
}

const MAX_TEXT_BYTES = 65_536;

/**
 * Reports the text of a file of at most 64 KiB now and after each change. It is the text that the watch has compared:
 * a second read could find the file half rewritten with the same content, which no later report would correct.
 */
export function watchText(path: string, report: (text: WatchedText) => void): TextWatch {
  const first = Promise.withResolvers<void>();
  let file: FileContent;
  const read = async () => {
    file = await readAndHashFile(path, MAX_TEXT_BYTES);
    return toContent(file);
  };
  const onChange = () => {
    if (file.kind === "read") report({ kind: "read", text: new TextDecoder().decode(file.bytes) });
    else report(file.why === "empty" ? { kind: "read", text: "" } : { kind: "unusable", problem: file.problem });
    first.resolve();
  };
  const watch = new PathWatch(path, { ...smallFileStrategy, read }, withDefaults({}), onChange);
  return { first: first.promise, close: () => watch.close() };
}

class PathWatch {
  readonly #closing = new AbortController();
  #watcher: { close(): void } | undefined;
  #points: WatchPoints = { directories: new Map(), paths: new Set() };
  #mode: WatchMode | undefined;
  #timer: ReturnType<typeof setTimeout> | undefined;
  #running: Promise<void> | undefined;
  /** The reason for another check, queued while the current check is running. */
  #queuedCheck: "event" | "poll" | undefined;
  #lastStat = "";
  #reported: Content | undefined;
  #lastSerial: number | undefined;
  #moves = 0;
  readonly #writes: WriteTracker;

  constructor(
    private readonly path: string,
    private readonly strategy: ReadStrategy,
    private readonly options: WatchSettings,
    private readonly report: ContentListener,
    private readonly onModeChange?: (mode: WatchMode, reason: string) => void,
  ) {
    this.#writes = new WriteTracker(path, flushInotifyEvents);
    this.#runOrQueueChangeCheck("event");
    this.#schedulePoll();
  }

  poll(): Promise<void> {
    return this.#runOrQueueChangeCheck("poll");
  }

  close(): void {
    this.#closing.abort();
    this.#writes[Symbol.dispose]();
    clearTimeout(this.#timer);
    this.#watcher?.close();
    this.#watcher = undefined;
  }

  get #closed(): boolean {
    return this.#closing.signal.aborted;
  }

  #schedulePoll(): void {
    this.#timer = setTimeout(() => {
      this.#runOrQueueChangeCheck("poll");
      this.#schedulePoll();
    }, this.options.pollMs);
  }

  /**
   * Checks the file, one check at a time. Requests that arrive during a check are merged into one more check, so they
   * do not pile up on a hung file system.
   */
  #runOrQueueChangeCheck(reason: "event" | "poll"): Promise<void> {
    if (this.#queuedCheck !== "event") this.#queuedCheck = reason;
    return this.#running ??= this.options.checks.run(async () => {
      try {
        for (let next; (next = this.#queuedCheck) !== undefined && !this.#closed;) {
          this.#queuedCheck = undefined;
          await this.#reportIfContentChanged(next);
        }
      } finally {
        this.#running = undefined;
      }
    });
  }

  /** Resolves the path's symlinks again and moves the inotify watches to the directories that it now passes through. */
  async #updateWatches(): Promise<void> {
    const points = await findWatchPoints(this.path);
    if (this.#closed) return;
    const same = hasSameDirectories(points, this.#points);
    this.#points = points;
    if (this.#watcher !== undefined && same) return;
    const old = this.#watcher;
    this.#writes.onWriteEnded();
    try {
      this.#watcher = this.options.watchDirectories([...points.directories.keys()], this.#onEvent);
      const mounted = this.onModeChange && findBindMountedFile(points.paths);
      if (mounted === undefined) this.#setWatchMode("events", [...points.directories.keys()].join(", "));
      else this.#setWatchMode("mount", `${mounted} is mounted as a single file; mount its directory instead`);
      // A symlink may have changed between resolving the path and adding the watch, so check again.
      this.#queuedCheck = "event";
    } catch (error) {
      this.#watcher = undefined;
      // kubelet may have removed a ConfigMap's old directory after the path was resolved. In that case, retry.
      if (!hasSameDirectories(points, await findWatchPoints(this.path))) this.#queuedCheck = "event";
      else {this.#setWatchMode(
          "polling",
          `cannot watch ${[...points.directories.keys()].join(", ")}: ${describeError(error)}`,
        );}
    }
    old?.close();
  }

  readonly #onEvent: ChangeListener = (path, change, serial) => {
    const { paths, directories, target } = this.#points;
    if (this.#closed || (path !== undefined && !paths.has(path) && !directories.has(path))) return;
    if (change === "written" && path === target) this.#writes.onWrite();
    // An overflow may have dropped the close.
    else if (change !== undefined || path === undefined) this.#writes.onWriteEnded();
    if (change === "moved") this.#moves++;
    if (change === "moved" || change === "created" || change === "written") this.#lastSerial = serial;
    this.#runOrQueueChangeCheck("event");
  };

  async #reportIfContentChanged(reason: "event" | "poll"): Promise<void> {
    let stat = reason === "poll" ? await this.#readStatKey() : undefined;
    // A poll of an unchanged file costs only that one call.
    if (stat !== this.#lastStat || this.#watcher === undefined) {
      await this.#updateWatches();
      stat = await this.#readStatKey();
    }
    // A read can fail for a reason outside the file, such as a lack of descriptors.
    const mayHaveChanged = reason === "event" || this.#reported?.kind === "unusable";
    if (stat === this.#lastStat && !(mayHaveChanged && this.strategy.readAtEvents)) {
      if (reason === "poll") await this.strategy.onIdle?.();
      return;
    }
    if (
      this.strategy.waitsForStableStat && this.#reported !== undefined && stat !== await this.#readStatKeyAfterDelay()
    ) {
      // The file is still being written.
      this.#queuedCheck = "event";
      return;
    }
    const moves = this.#moves;
    let content = await this.strategy.read(this.path);
    if (content.kind === "unusable" && this.#reported?.kind === "usable") {
      // Editors truncate or unlink a file before they write it. Report an unusable file only if it stays unusable.
      await this.#waitSettleDelay();
      content = await this.strategy.read(this.path);
    }
    if (this.#closed) return;
    // Process pending inotify events, because the file may have been replaced during the read. If so, discard this
    // result: the move event triggers another check.
    flushInotifyEvents();
    if (this.#moves !== moves) return;
    // Store the stat from before the read, so that the next check detects a change made during the read.
    const isRewritten = this.options.reportsRewrites && stat !== this.#lastStat;
    this.#lastStat = stat;
    const last = this.#lastSerial;
    this.#lastSerial = undefined;
    if (this.#reported !== undefined && isSameContent(content, this.#reported) && !isRewritten) return;
    this.#reported = content;
    this.report(content, last);
  }

  async #readStatKey(): Promise<string> {
    try {
      return buildStatKey(await Deno.stat(this.path));
    } catch (error) {
      return describeError(error);
    }
  }

  async #readStatKeyAfterDelay(): Promise<string> {
    await this.#waitSettleDelay();
    return await this.#readStatKey();
  }

  #waitSettleDelay(): Promise<void> {
    return new Promise((resolve) => {
      const { signal } = this.#closing;
      const done = () => {
        clearTimeout(timer);
        signal.removeEventListener("abort", done);
        resolve();
      };
      const timer = setTimeout(done, signal.aborted ? 0 : this.options.settleMs);
      signal.addEventListener("abort", done);
    });
  }

  #setWatchMode(mode: WatchMode, reason: string): void {
    if (this.#mode === mode || this.#closed) return;
    this.#mode = mode;
    this.onModeChange?.(mode, reason);
  }
}

/**
 * Returns the first path that is itself a mount point. A bind-mounted file (subPath, `docker -v FILE:FILE`) keeps its
 * old content when the file is replaced outside the container.
 */
function findBindMountedFile(paths: ReadonlySet<string>): string | undefined {
  return [...paths].find((path) => isMountPoint(path));
}

function isSameContent(one: Content, other: Content): boolean {
  if (one.kind === "usable") return other.kind === "usable" && one.digest === other.digest;
  return other.kind === "unusable" && one.problem === other.problem;
}
