// Owns: noticing that a file's content changed. Must not: judge content, or debounce.

import type { Content, WatchMode } from "../../core/model/event.ts";
import type { WatchedContent } from "../../runtime/service/ports.ts";
import { readContent, statKey } from "../../base/content.ts";
import type { BinaryDigests } from "./binary_digests.ts";
import { type Change, hearNow, hearOf } from "../system/directory_news.ts";
import { isMountPoint } from "../system/mounts.ts";
import { sameDirectories, type WatchPoints, watchPoints } from "./watch_points.ts";
import { reason } from "../../base/errors.ts";

/** How one kind of file is looked at. */
interface Subject {
  look(path: string): Promise<Content>;
  /** Read again at every event, or only when its stat changed (large files). */
  readonly readAtEvents: boolean;
  /** Written over seconds: looked at only when its stat rests. */
  readonly settles: boolean;
  /** Work that can wait until nothing happens. */
  idle?(): Promise<void>;
}

/** Small enough to be read at each event: two writes in one tick of the kernel's clock leave the same stat. */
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
  /** Stands in for the path where that is not there. */
  readonly fallback?: string;
  /** What is watched is a binary, told apart by these digests. */
  readonly binaries?: BinaryDigests;
  /** Period of looking without events: the safety net (network file systems), and the only way while the watch is lost. */
  readonly pollMs?: number;
  readonly settleMs?: number;
  readonly hearOf?: typeof hearOf;
}

type WatchSettings = Required<Omit<ContentWatchOptions, "binaries" | "fallback">>;

/** `last`: the last that was heard of the path since the report before, if anything was. */
export type Report = (content: Content, last?: Change) => void;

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
  /** What to do when the look under way is over. */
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

  /** The first that is there; else the last, whose absence is told. */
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

  /** One look at a time: a file system that hangs costs one look, and what comes meanwhile is one more after it. */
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

  /** Puts the watch where the path leads now. */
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
      else this.#setMode("mount", `${mounted} is a mount of its own; mount its directory instead`);
      // Between the walk and the watch the way may have changed.
      this.#again = "event";
    } catch (error) {
      this.#watcher = undefined;
      // kubelet removes the old directory of a ConfigMap, also between the walk and the watch.
      if (!sameDirectories(points, await this.#walk())) this.#again = "event";
      else this.#setMode("polling", `watch ${[...points.directories.keys()].join(", ")}: ${reason(error)}`);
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
      // Still being written.
      this.#again = "event";
      return;
    }
    const moves = this.#moves;
    let content = await this.subject.look(this.#path());
    if (content.kind === "unusable" && this.#reported?.kind === "usable") {
      // An editor truncates before it writes, and some unlink before they rename: no news until it lasts.
      await this.#rest();
      content = await this.subject.look(this.#path());
    }
    if (this.#closed) return;
    // The look may have been quicker than the news of what it found, or have found what is gone: the news of a move brings another look.
    hearNow();
    if (this.#moves !== moves) return;
    // Of before the look: what changed during it is found by the next.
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

/** A single file that is bind-mounted (subPath, docker -v FILE:FILE) stays the file that it was, whatever takes its place outside. */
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
