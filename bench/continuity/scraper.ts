/**
 * Scrapes a metrics endpoint at fixed intervals. As in Prometheus, a sample gets the time of the request, and a failed
 * scrape leaves a gap.
 *
 * @module
 */
import { fetchOnce, type Target } from "../../tests/support/traffic/http_client.ts";
import { pause } from "../../tests/support/until.ts";
import { parseExposition } from "./exposition.ts";
import type { Point } from "./promql.ts";

export interface ScrapeResults {
  /** Samples keyed by series, such as `up{job="x"}`. */
  readonly series: ReadonlyMap<string, readonly Point[]>;
  /** The time and error of each failed scrape. */
  readonly missed: readonly { readonly atMs: number; readonly why: string }[];
  readonly scrapes: number;
}

export interface ScrapeOptions {
  readonly target: Target;
  readonly path: string;
  readonly everyMs: number;
  readonly timeoutMs: number;
  /** Returns reference values to record at the time of each scrape, even if the scrape fails. */
  readonly referenceValues?: () => Readonly<Record<string, number>>;
  readonly filter: (series: string) => boolean;
}

export interface Scraper {
  stop(): Promise<ScrapeResults>;
}

export function startScraper(options: ScrapeOptions): Scraper {
  const series = new Map<string, Point[]>();
  const missed: { atMs: number; why: string }[] = [];
  let [scrapes, stopping] = [0, false];
  const add = (name: string, point: Point) => {
    const points = series.get(name);
    if (points === undefined) series.set(name, [point]);
    else points.push(point);
  };
  const scrape = async () => {
    scrapes++;
    const atMs = performance.now();
    for (const [name, value] of Object.entries(options.referenceValues?.() ?? {})) add(name, { atMs, value });
    try {
      const { status, body } = await fetchOnce(options.target, { path: options.path, timeoutMs: options.timeoutMs });
      if (status !== 200) throw new Error(`status ${status}`);
      for (const [name, value] of parseExposition(body)) if (options.filter(name)) add(name, { atMs, value });
    } catch (error) {
      missed.push({ atMs, why: error instanceof Error ? error.message : String(error) });
    }
  };
  const run = async () => {
    for (let dueMs = performance.now(); !stopping; dueMs += options.everyMs) {
      await pause(Math.max(0, dueMs - performance.now()));
      await scrape();
    }
  };
  const running = run();
  return {
    async stop() {
      stopping = true;
      await running;
      return { series, missed, scrapes };
    },
  };
}
