/**
 * Samples one Envoy counter from the admin port during a pod roll, as Prometheus would.
 *
 * @module
 */

import { fetchStats } from "../../../support/envoy/admin.ts";
import { pause } from "../../../support/until.ts";

const SCRAPE_INTERVAL_MS = 250;

export interface CounterSample {
  readonly atMs: number;
  readonly value: number;
  /** Number of requests that clients had sent at the time of the sample. */
  readonly sent: number;
}

export interface Scraper {
  readonly samples: readonly CounterSample[];
  stop(): Promise<readonly CounterSample[]>;
}

export function startCounterScraper(adminPort: number, counter: string, sent: () => number): Scraper {
  const samples: CounterSample[] = [];
  let isOver = false;
  const scraping = (async () => {
    while (!isOver) {
      try {
        const value = (await fetchStats({ port: adminPort }, `^${counter}$`)).get(counter);
        if (value !== undefined) samples.push({ atMs: performance.now(), value, sent: sent() });
      } catch { /* A request that is in flight at a commit may be reset. */ }
      await pause(SCRAPE_INTERVAL_MS);
    }
  })();
  return {
    samples,
    async stop() {
      isOver = true;
      await scraping;
      return samples;
    },
  };
}

/**
 * Returns the ratio of the counter's increase to the requests sent, for consecutive windows of at least `windowMs`. A
 * decrease is treated as a counter reset, as in Prometheus.
 */
export function computeCountedToSentRatios(samples: readonly CounterSample[], windowMs: number): number[] {
  const found: number[] = [];
  let [increase, from] = [0, samples[0]];
  for (const [i, now] of samples.entries()) {
    const before = samples[i - 1];
    if (before === undefined || from === undefined) continue;
    increase += now.value >= before.value ? now.value - before.value : now.value;
    if (now.atMs - from.atMs < windowMs) continue;
    found.push(increase / (now.sent - from.sent));
    [increase, from] = [0, now];
  }
  return found;
}
