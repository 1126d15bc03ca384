/**
 * Detects changes to a file's content with inotify, and polls as a fallback.
 *
 * @module
 */

import type { Content, WatchMode } from "../../core/model/event.ts";
import type { WatchedContent } from "../../runtime/service/ports.ts";
import { readContent, statKey } from "../../base/content.ts";
import type { BinaryDigests } from "./binary_digests.ts";
import { type Change, hearNow, hearOf } from "../system/directory_news.ts";
import { isMountPoint } from "../system/mounts.ts";
import { sameDirectories, type WatchPoints, watchPoints } from "./watch_points.ts";
import { reason } from "../../base/errors.ts";

/** Strategy for reading one kind of watched file: a small configuration file or a large binary. */
interface Subject {
  look(path: string): Promise<Content>;
  /** If true, the file is read after every inotify event. If false, it is read only when its stat has changed. */
  readonly readAtEvents: boolean;
  /** If true, writing the file may take seconds, so it is read only after its stat has stopped changing. */
  readonly settles: boolean;
  /** Runs deferred work. Called when a poll finds the file unchanged. */
  idle?(): Promise<void>;
}

/** Small files are read after every event, because two writes in the same kernel tick can leave the stat unchanged. */
const smallFile: Subject = {
  readAtEvents: true,
  settles: false,
  async look(path) {
    const read = await readContent(path);
    return read.kind === "read" ? { kind: "usable", digest: read.digest } : { kind: "unusable", problem: read.problem };
  },
};

function largeFile(binaries: BinaryDigests): Subject {
  return {
    readAtEvents: false,
    settles: true,
    async look(path) {
      const look = await binaries.look(path);
      return look.kind === "usable" ? look : { kind: "unusable", problem: look.problem };
    },
    idle: () => binaries.settle(),
  };
}

/** Interval at which a watched file is polled, in case inotify is unavailable or misses a change. */
export const FILE_POLL_MS = 10_000;

export interface ContentWatchOptions {
  /** Path to read instead while the watched path does not exist. */
  readonly fallback?: string;
  /** Set this if the watched file is an Envoy binary. Its content is then identified through this digest cache. */
  readonly binaries?: BinaryDigests;
  /**
   * Poll interval. Polling catches changes that inotify misses (network file systems), and is the only detection while
   * the inotify watch cannot be set up.
   */
  readonly pollMs?: number;
  readonly settleMs?: number;
  readonly hearOf?: typeof hearOf;
}

type WatchSettings = Required<Omit<ContentWatchOptions, "binaries" | "fallback">>;

/**
 * Receives a watched file's new content. `lastChange` is the latest inotify event for the path since the previous call,
 * if any.
 */
export type Report = (content: Content, last?: Change) => void;

/** Watches files. Each watch reports the file's digest once at the start and again whenever the content changes. */
export class ContentWatch implements WatchedContent {
  readonly #subject: Subject;
  readonly #settings: WatchSettings;

  constructor(private readonly given: ContentWatchOptions = {}) {
    const options = given;
    this.#subject = options.binaries === undefined ? smallFile : largeFile(options.binaries);
    this.#settings = {
      pollMs: options.pollMs ?? FILE_POLL_MS,
      settleMs: options.settleMs ?? 200,
      hearOf: options.hearOf ?? hearOf,
    };
  }

  watch(
    path: string,
    report: Report,
    mode: (mode: WatchMode, why: string) => void,
  ): { close(): void } {
    const { fallback } = this.given;
    const paths = fallback === undefined ? [path] as const : [path, fallback] as const;
    const watch = new OneWatch(paths, this.#subject, this.#settings, report, mode);
    return { close: () => watch.close() };
  }
}

class OneWatch {
  readonly #closing = new AbortController();
  #watcher: { close(): void } | undefined;
  #points: WatchPoints = { directories: new Map(), paths: new Set() };
  #mode: WatchMode | undefined;
  #timer: ReturnType<typeof setTimeout> | undefined;
  #running = false;
  /** The reason for another check, queued while the current check is running. */
  #again: "event" | "poll" | undefined;
  #lastStat = "";
  #reported: Content | undefined;
  #lastChange: Change | undefined;
  #moves = 0;

  constructor(
    private readonly paths: readonly [string, ...string[]],
    private readonly subject: Subject,
    private readonly options: WatchSettings,
    private readonly report: Report,
    private readonly tellMode: (mode: WatchMode, why: string) => void,
  ) {
    this.#wake("event");
    this.#poll();
  }

  close(): void {
    this.#closing.abort();
    clearTimeout(this.#timer);
    this.#watcher?.close();
    this.#watcher = undefined;
  }

  /**
   * Returns the first watched path that exists. If none does, returns the last one, which is then reported as missing.
   */
  #path(): string {
    return this.paths.find((path) => exists(path)) ?? this.paths.at(-1)!;
  }

  get #closed(): boolean {
    return this.#closing.signal.aborted;
  }

  #poll(): void {
    this.#timer = setTimeout(() => {
      this.#wake("poll");
      this.#poll();
    }, this.options.pollMs);
  }

  /**
   * Checks the file, one check at a time. Requests that arrive during a check are merged into one more check, so they
   * do not pile up on a hung file system.
   */
  async #wake(why: "event" | "poll"): Promise<void> {
    if (this.#running) {
      if (this.#again !== "event") this.#again = why;
      return;
    }
    this.#running = true;
    try {
      for (let next: "event" | "poll" | undefined = why; next !== undefined && !this.#closed; next = this.#again) {
        this.#again = undefined;
        await this.#follow();
        await this.#check(next);
      }
    } finally {
      this.#running = false;
    }
  }

  /** Resolves the path's symlinks again and moves the inotify watches to the directories that it now passes through. */
  async #follow(): Promise<void> {
    const points = await this.#walk();
    if (this.#closed) return;
    const same = sameDirectories(points, this.#points);
    this.#points = points;
    if (this.#watcher !== undefined && same) return;
    const old = this.#watcher;
    try {
      this.#watcher = this.options.hearOf([...points.directories.keys()], (path, change) => {
        if (this.#closed || (path !== undefined && !this.#concerns(path))) return;
        this.#lastChange = change ?? this.#lastChange;
        if (change === "moved") this.#moves++;
        this.#wake("event");
      });
      const mounted = mountedOf(points.paths);
      if (mounted === undefined) this.#setMode("events", [...points.directories.keys()].join(", "));
      else this.#setMode("mount", `${mounted} is mounted as a single file; mount its directory instead`);
      // A symlink may have changed between resolving the path and adding the watch, so check again.
      this.#again = "event";
    } catch (error) {
      this.#watcher = undefined;
      // kubelet may have removed a ConfigMap's old directory after the path was resolved. In that case, retry.
      if (!sameDirectories(points, await this.#walk())) this.#again = "event";
      else this.#setMode("polling", `cannot watch ${[...points.directories.keys()].join(", ")}: ${reason(error)}`);
    }
    old?.close();
  }

  async #walk(): Promise<WatchPoints> {
    return merged(await Promise.all(this.paths.map(watchPoints)));
  }

  #concerns(path: string): boolean {
    return this.#points.paths.has(path) || this.#points.directories.has(path);
  }

  async #check(why: "event" | "poll"): Promise<void> {
    const stat = await this.#stat();
    if (stat === this.#lastStat && !(why === "event" && this.subject.readAtEvents)) {
      if (why === "poll") await this.subject.idle?.();
      return;
    }
    if (this.subject.settles && this.#reported !== undefined && stat !== await this.#statAfterRest()) {
      // The file is still being written.
      this.#again = "event";
      return;
    }
    const moves = this.#moves;
    let content = await this.subject.look(this.#path());
    if (content.kind === "unusable" && this.#reported?.kind === "usable") {
      // Editors truncate or unlink a file before they write it. Report an unusable file only if it stays unusable.
      await this.#rest();
      content = await this.subject.look(this.#path());
    }
    if (this.#closed) return;
    // Process pending inotify events, because the file may have been replaced during the read. If so, discard this
    // result: the move event triggers another check.
    hearNow();
    if (this.#moves !== moves) return;
    // Store the stat from before the read, so that the next check detects a change made during the read.
    this.#lastStat = stat;
    if (this.#reported !== undefined && sameContent(content, this.#reported)) return;
    this.#reported = content;
    const last = this.#lastChange;
    this.#lastChange = undefined;
    this.report(content, last);
  }

  async #stat(): Promise<string> {
    try {
      return statKey(await Deno.stat(this.#path()));
    } catch (error) {
      return reason(error);
    }
  }

  async #statAfterRest(): Promise<string> {
    await this.#rest();
    return await this.#stat();
  }

  #rest(): Promise<void> {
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

  #setMode(mode: WatchMode, why: string): void {
    if (this.#mode === mode || this.#closed) return;
    this.#mode = mode;
    this.tellMode(mode, why);
  }
}

function merged(all: readonly WatchPoints[]): WatchPoints {
  return {
    directories: new Map(all.flatMap(({ directories }) => [...directories])),
    paths: new Set(all.flatMap(({ paths }) => [...paths])),
  };
}

/**
 * Returns the first path that is itself a mount point. A bind-mounted file (subPath, `docker -v FILE:FILE`) keeps its
 * old content when the file is replaced outside the container.
 */
function mountedOf(paths: ReadonlySet<string>): string | undefined {
  return [...paths].find((path) => isMountPoint(path));
}

function exists(path: string): boolean {
  try {
    Deno.lstatSync(path);
    return true;
  } catch {
    return false;
  }
}

function sameContent(one: Content, other: Content): boolean {
  if (one.kind === "usable") return other.kind === "usable" && one.digest === other.digest;
  return other.kind === "unusable" && one.problem === other.problem;
}
