/**
 * A latency histogram with logarithmic buckets 5% apart, so that memory does not grow with the number of requests.
 *
 * @module
 */

const GROWTH = Math.log(1.05);
const SMALLEST_MS = 0.01;

export interface LatencySummary {
  readonly p50Ms: number;
  readonly p90Ms: number;
  readonly p99Ms: number;
  readonly p999Ms: number;
  readonly maxMs: number;
}

export class LatencyHistogram {
  readonly #buckets: number[] = [];
  #count = 0;
  #maxMs = 0;

  add(ms: number): void {
    const index = ms <= SMALLEST_MS ? 0 : Math.ceil(Math.log(ms / SMALLEST_MS) / GROWTH);
    this.#buckets[index] = (this.#buckets[index] ?? 0) + 1;
    this.#count++;
    if (ms > this.#maxMs) this.#maxMs = ms;
  }

  summary(): LatencySummary {
    return {
      p50Ms: this.#percentile(0.5),
      p90Ms: this.#percentile(0.9),
      p99Ms: this.#percentile(0.99),
      p999Ms: this.#percentile(0.999),
      maxMs: roundToTwoDecimals(this.#maxMs),
    };
  }

  /** Returns the upper bound of the bucket that contains the percentile, which overestimates it by at most 5%. */
  #percentile(share: number): number {
    let left = Math.ceil(this.#count * share);
    for (const [index, count] of this.#buckets.entries()) {
      left -= count ?? 0;
      if (left <= 0 && this.#count > 0) {
        return roundToTwoDecimals(Math.min(this.#maxMs, SMALLEST_MS * Math.exp(index * GROWTH)));
      }
    }
    return 0;
  }
}

function roundToTwoDecimals(ms: number): number {
  return Math.round(ms * 100) / 100;
}
