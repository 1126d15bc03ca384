// Owns: one epoch's scrape with the sums of earlier epochs added: counters and histograms go on, gauges stay as they are. Pure.
// Must not: ask Envoy, or hold more than a piece of the text.

import { Exposition, type Line } from "./exposition.ts";
import { duplicateKey, type SeriesKey, seriesKey, type Sums } from "./sums.ts";

/** What comes out, piece for piece, is the text that goes in with `sums` added. */
export class ContinuedScrape {
  readonly #exposition: Exposition;
  readonly #written = new Written();
  /** Up to here the text of this piece is written. */
  #passed = 0;

  /** @param isPartial Whether Envoy left series out, as with `usedonly` or `filter`. */
  constructor(sums: Sums, { isPartial = false } = {}) {
    const findPlace = placeFinder(sums, isPartial);
    this.#exposition = new Exposition((bytes, lines) => {
      const added = sumsOf(sums, lines.map((line) => findPlace(bytes, line)), lines);
      for (const [at, { valueAt, end, value }] of lines.entries()) {
        const sum = added[at]!;
        if (sum === 0 || !Number.isFinite(value)) continue;
        this.#written.add(bytes.subarray(this.#passed, valueAt));
        this.#written.addNumber(value + sum);
        this.#passed = end;
      }
    });
  }

  take(piece: Uint8Array): Uint8Array<ArrayBuffer> {
    this.#passed = 0;
    const whole = this.#exposition.take(piece);
    this.#written.add(whole.subarray(this.#passed));
    return this.#written.take();
  }

  get isWhole(): boolean {
    return this.#exposition.isWhole;
  }
}

/** The last scrape of an epoch: what it has come to is in `sums` then, for the next one. In place: of 50,000 series a second table would be 3 MB. */
export function lastScrape(sums: Sums): Exposition {
  const numberDuplicate = duplicateCounter();
  return new Exposition((bytes, lines) => {
    const keys = lines.map(({ start, valueAt }) => seriesKey(bytes, start, valueAt));
    const occurrences = keys.map(numberDuplicate);
    const ownKeys = keys.map((key, at) => duplicateKey(key, occurrences[at]!));
    const places = ownKeys.map((key) => sums.find(key));
    const added = sumsOf(sums, places, lines);
    for (const [at, { value }] of lines.entries()) {
      const sum = value + added[at]!;
      // Most series are 0 and need no entry. A duplicate always gets one, which marks its name as ambiguous.
      const needsEntry = sum !== 0 || places[at]! >= 0 || occurrences[at]! > 0;
      if (Number.isFinite(value) && needsEntry) sums.end(ownKeys[at]!, sum);
    }
  });
}

/**
 * Returns a function that counts how often it has seen a key before. Envoy can print different statistics with the same
 * name and labels, such as those of the clusters `x.v-1` and `x.v_1`, and always does so in the same order (1.40.0).
 */
function duplicateCounter(): (key: SeriesKey) => number {
  const counts = new Map<number, number>();
  return ({ high, low }) => {
    const id = (high >>> 11) * 2 ** 32 + low;
    const count = counts.get(id) ?? 0;
    counts.set(id, count + 1);
    return count;
  };
}

/** Returns a function that finds the place in `sums` of each line of one scrape, or -1. */
function placeFinder(sums: Sums, isPartial: boolean): (bytes: Uint8Array, line: Line) => number {
  const numberDuplicate = duplicateCounter();
  return (bytes, { start, valueAt }) => {
    if (sums.size === 0) return -1;
    const key = seriesKey(bytes, start, valueAt);
    const isAmbiguous = sums.find(duplicateKey(key, 1)) >= 0;
    // If some duplicates are left out, the order does not identify the others. They keep Envoy's own values.
    if (isAmbiguous ? isPartial : sums.find(key) < 0) return -1;
    return sums.find(duplicateKey(key, numberDuplicate(key)));
  };
}

/**
 * The first scrape of its successor. Envoy gives a successor what its predecessor has counted since the last flush of statistics, and `lastScrape` has
 * that as well: so counters go on from what the successor says now. Histograms it does not hand over.
 */
export function firstScrape(sums: Sums): Exposition {
  const findPlace = placeFinder(sums, false);
  return new Exposition((bytes, lines, type) => {
    if (type !== "counter") return;
    for (const line of lines) {
      const { value } = line;
      const place = findPlace(bytes, line);
      if (place >= 0 && Number.isFinite(value)) sums.putAt(place, sums.sumAt(place) - value, value);
    }
  });
}

/**
 * What is to be added to each line. A metric that says less than before has begun anew, as that of a cluster does that was removed and added
 * again. Then its sum is dropped: Prometheus takes all that it finds after a fall for new, so a counter must fall to what is counted anew.
 */
function sumsOf(sums: Sums, places: readonly number[], lines: readonly Line[]): readonly number[] {
  const fell = lines.some(({ value }, at) => places[at]! >= 0 && value < sums.seenAt(places[at]!));
  let below = 0;
  return lines.map(({ value }, at) => {
    const place = places[at]!;
    const sum = place < 0 || fell ? 0 : sums.sumAt(place);
    if (place >= 0 && Number.isFinite(value)) sums.putAt(place, sum, value);
    // Buckets are cumulative: one whose bound is new (`histogram_bucket_settings`) has at least what the one below it has.
    return at < lines.length - 2 ? below = Math.max(below, sum) : sum;
  });
}

/** Bytes that are put together: numbers grow. */
class Written {
  /** Used again for each piece. */
  #bytes = new Uint8Array(0);
  #length = 0;

  add(more: Uint8Array): void {
    this.#makeRoom(more.length);
    this.#bytes.set(more, this.#length);
    this.#length += more.length;
  }

  /** Bytes of its own for each number would be 50,000 buffers. */
  addNumber(value: number): void {
    const text = String(value);
    this.#makeRoom(text.length);
    for (let at = 0; at < text.length; at++) this.#bytes[this.#length++] = text.charCodeAt(at);
  }

  take(): Uint8Array<ArrayBuffer> {
    const bytes = this.#bytes.slice(0, this.#length);
    this.#length = 0;
    return bytes;
  }

  #makeRoom(count: number): void {
    if (this.#length + count <= this.#bytes.length) return;
    const larger = new Uint8Array(2 * (this.#length + count));
    larger.set(this.#bytes.subarray(0, this.#length));
    this.#bytes = larger;
  }
}
