/**
 * Keeps Envoy's Prometheus counters and histograms monotonic across hot restarts by adding what earlier epochs counted.
 * Gauges are left unchanged. Scrapes are processed as a stream, one chunk at a time.
 *
 * @module
 */

import { ExpositionParser, type SampleLine } from "./exposition.ts";
import {
  type CounterOffsets,
  hashSeriesNameAndLabels,
  keyForNthDuplicateSeries,
  type SeriesKey,
} from "./counter_offsets.ts";

/** Rewrites the text of one scrape, chunk by chunk, adding to each series what earlier epochs counted. */
export class ContinuedScrape {
  readonly #parser: ExpositionParser;
  readonly #output = new OutputBuffer();
  /** Position in the current chunk up to which the text has been copied to the output. */
  #copiedUpTo = 0;

  /** @param isPartial Whether Envoy omitted series, as it does with `usedonly` or `filter`. */
  constructor(offsets: CounterOffsets, { isPartial = false } = {}) {
    const findIndex = createOffsetIndexLookup(offsets, isPartial);
    this.#parser = new ExpositionParser((bytes, lines) => {
      const added = getOffsetsAndRecordValues(offsets, lines.map((line) => findIndex(bytes, line)), lines);
      for (const [at, { valueAt, end, value }] of lines.entries()) {
        const sum = added[at]!;
        if (sum === 0 || !Number.isFinite(value)) continue;
        this.#output.add(bytes.subarray(this.#copiedUpTo, valueAt));
        this.#output.appendNumberAsText(value + sum);
        this.#copiedUpTo = end;
      }
    });
  }

  addOffsetsToChunk(chunk: Uint8Array): Uint8Array<ArrayBuffer> {
    this.#copiedUpTo = 0;
    const complete = this.#parser.parseChunk(chunk);
    this.#output.add(complete.subarray(this.#copiedUpTo));
    return this.#output.takeBytes();
  }

  get isComplete(): boolean {
    return this.#parser.isComplete;
  }
}

/**
 * Returns a parser for an epoch's final scrape, which stores each series' total in `offsets` for the next epoch.
 * Updates the table in place, because a second table for 50,000 series would take 3 MB.
 */
export function createParserThatSavesFinalTotals(offsets: CounterOffsets): ExpositionParser {
  const numberDuplicate = createDuplicateSeriesCounter();
  return new ExpositionParser((bytes, lines) => {
    const keys = lines.map(({ start, valueAt }) => hashSeriesNameAndLabels(bytes, start, valueAt));
    const occurrences = keys.map(numberDuplicate);
    const ownKeys = keys.map((key, at) => keyForNthDuplicateSeries(key, occurrences[at]!));
    const indexes = ownKeys.map((key) => offsets.findIndex(key));
    const added = getOffsetsAndRecordValues(offsets, indexes, lines);
    for (const [at, { value }] of lines.entries()) {
      const sum = value + added[at]!;
      // Most series are 0 and need no entry in the offsets table. A series that repeats an earlier one's name and
      // labels always gets an entry, which marks that name as ambiguous.
      const needsEntry = sum !== 0 || indexes[at]! >= 0 || occurrences[at]! > 0;
      if (Number.isFinite(value) && needsEntry) offsets.setFinalTotal(ownKeys[at]!, sum);
    }
  });
}

/**
 * Returns a function that counts how often it has seen a series key before. Envoy can print different statistics with
 * the same name and labels, such as those of the clusters `x.v-1` and `x.v_1`, and always does so in the same order
 * (1.40.0).
 */
function createDuplicateSeriesCounter(): (key: SeriesKey) => number {
  const counts = new Map<number, number>();
  return ({ high, low }) => {
    const id = (high >>> 11) * 2 ** 32 + low;
    const count = counts.get(id) ?? 0;
    counts.set(id, count + 1);
    return count;
  };
}

/** Returns a function that maps each line of one scrape to its index in `offsets`, or to -1 if it has no entry. */
function createOffsetIndexLookup(
  offsets: CounterOffsets,
  isPartial: boolean,
): (bytes: Uint8Array, line: SampleLine) => number {
  const numberDuplicate = createDuplicateSeriesCounter();
  return (bytes, { start, valueAt }) => {
    if (offsets.size === 0) return -1;
    const key = hashSeriesNameAndLabels(bytes, start, valueAt);
    const isAmbiguous = offsets.findIndex(keyForNthDuplicateSeries(key, 1)) >= 0;
    // In a filtered scrape, series with the same name and labels cannot be told apart by their order, so they keep
    // Envoy's own values.
    if (isAmbiguous ? isPartial : offsets.findIndex(key) < 0) return -1;
    return offsets.findIndex(keyForNthDuplicateSeries(key, numberDuplicate(key)));
  };
}

/**
 * Returns a parser for a successor's first scrape, which subtracts each counter's initial value from its offset. Envoy
 * passes the successor what the predecessor counted since its last stats flush, and the final scrape already included
 * that. Envoy does not pass on histograms.
 */
export function createParserThatSubtractsInheritedCounts(offsets: CounterOffsets): ExpositionParser {
  const findIndex = createOffsetIndexLookup(offsets, false);
  return new ExpositionParser((bytes, lines, type) => {
    if (type !== "counter") return;
    for (const line of lines) {
      const { value } = line;
      const index = findIndex(bytes, line);
      if (index >= 0 && Number.isFinite(value)) offsets.setAt(index, offsets.offsetAt(index) - value, value);
    }
  });
}

/**
 * Returns the offset to add to each line of one metric, and records the lines' current values.
 *
 * A value lower than the last one seen means that the metric was reset, as when a cluster is removed and added again.
 * Its offset is then dropped, because Prometheus treats the whole value after a decrease as new increments.
 */
function getOffsetsAndRecordValues(
  offsets: CounterOffsets,
  indexes: readonly number[],
  lines: readonly SampleLine[],
): readonly number[] {
  const wasReset = lines.some(({ value }, at) => indexes[at]! >= 0 && value < offsets.lastValueAt(indexes[at]!));
  let below = 0;
  return lines.map(({ value }, at) => {
    const index = indexes[at]!;
    const sum = index < 0 || wasReset ? 0 : offsets.offsetAt(index);
    if (index >= 0 && Number.isFinite(value)) offsets.setAt(index, sum, value);
    // Buckets are cumulative, so a bucket with a new boundary (`histogram_bucket_settings`) needs at least the offset
    // of the bucket below it.
    return at < lines.length - 2 ? below = Math.max(below, sum) : sum;
  });
}

/** A growable output buffer. The output can be longer than the input because values gain digits. */
class OutputBuffer {
  /** Reused for every chunk. */
  #bytes = new Uint8Array(0);
  #length = 0;

  add(more: Uint8Array): void {
    this.#reserve(more.length);
    this.#bytes.set(more, this.#length);
    this.#length += more.length;
  }

  /**
   * Writes the digits directly, since encoding each number separately would allocate 50,000 buffers for a large scrape.
   */
  appendNumberAsText(value: number): void {
    const text = String(value);
    this.#reserve(text.length);
    for (let at = 0; at < text.length; at++) this.#bytes[this.#length++] = text.charCodeAt(at);
  }

  takeBytes(): Uint8Array<ArrayBuffer> {
    const bytes = this.#bytes.slice(0, this.#length);
    this.#length = 0;
    return bytes;
  }

  #reserve(count: number): void {
    if (this.#length + count <= this.#bytes.length) return;
    const larger = new Uint8Array(2 * (this.#length + count));
    larger.set(this.#bytes.subarray(0, this.#length));
    this.#bytes = larger;
  }
}
