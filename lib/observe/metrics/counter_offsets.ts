/**
 * Stores counter offsets: what earlier epochs counted for each Prometheus series.
 *
 * The names of 50,000 series take 7 MB, so a series is identified by a 64-bit hash and takes 48 to 96 bytes. The
 * probability of a collision among 50,000 series is 1 in 10^10. @module
 */

const MIN_CAPACITY = 1_024;
const ENTRY_BYTES = 24;
/**
 * A sentinel stored in place of a series' last seen value. It marks a series whose offset already includes the current
 * epoch's count.
 */
const FINALISED = Number.NaN;

/** A 64-bit hash of a series. */
export interface SeriesKey {
  readonly high: number;
  readonly low: number;
}

/** Hashes a series' name and labels, which are `bytes` from `start` to `end`. */
export function hashSeriesNameAndLabels(bytes: Uint8Array, start: number, end: number): SeriesKey {
  return { high: highHash(bytes, start, end), low: lowHash(bytes, start, end) };
}

/**
 * Derives a distinct hash key for a series that repeats an earlier series' name and labels in one scrape. Occurrence 0
 * is the first such series and keeps its key.
 */
export function keyForNthDuplicateSeries({ high, low }: SeriesKey, occurrence: number): SeriesKey {
  return { high: (high + occurrence) >>> 0, low };
}

/** An open-addressing hash table from series key to the series' offset and its last seen value. */
export class CounterOffsets {
  /** Two words per entry, high then low. A low word of 0 marks an empty entry. */
  #keys = new Uint32Array(2 * MIN_CAPACITY);
  #offsets = new Float64Array(MIN_CAPACITY);
  #lastValues = new Float64Array(MIN_CAPACITY);
  #size = 0;

  get size(): number {
    return this.#size;
  }

  /** Returns the table index of a series, or -1 if it has no entry. */
  findIndex({ high, low }: SeriesKey): number {
    const index = this.#findMatchingOrEmptyIndex(high, low);
    return this.#isEmpty(index) ? -1 : index;
  }

  offsetAt(index: number): number {
    return this.#offsets[index]!;
  }

  /** Returns the series' value in the most recent scrape of the current epoch. */
  lastValueAt(index: number): number {
    return this.#lastValues[index]!;
  }

  setAt(index: number, offset: number, lastValue: number): void {
    this.#offsets[index] = offset;
    this.#lastValues[index] = lastValue;
  }

  /** Records a series' total over all epochs, including the current one, which is being replaced. */
  setFinalTotal(key: SeriesKey, offset: number): void {
    const index = this.findIndex(key);
    if (index >= 0) this.setAt(index, offset, FINALISED);
    else this.#add(key.high, key.low, offset, FINALISED);
  }

  /**
   * Starts a new epoch whose counts are all 0. Call it after `setFinalTotal` for every series in the final scrape.
   *
   * Series missing from that scrape are kept, because Envoy creates some lazily (the 503 counter, for example) and they
   * may reappear. To limit growth, they are dropped once they outnumber both the other series and `MIN_CAPACITY`.
   */
  foldLastValuesIntoOffsets(): void {
    let ended = 0;
    for (const lastValue of this.#lastValues) if (Number.isNaN(lastValue)) ended++;
    if (this.#size - ended > Math.max(ended, MIN_CAPACITY)) this.#rebuild(this.#offsets.length, Number.isNaN);
    for (let index = 0; index < this.#offsets.length; index++) {
      const lastValue = this.#lastValues[index]!;
      this.setAt(index, this.#offsets[index]! + (Number.isNaN(lastValue) ? 0 : lastValue), 0);
    }
  }

  encode(): Uint8Array<ArrayBuffer> {
    const view = new DataView(new ArrayBuffer(this.#size * ENTRY_BYTES));
    let at = 0;
    for (let index = 0; index < this.#offsets.length; index++) {
      if (this.#isEmpty(index)) continue;
      view.setUint32(at, this.#keys[2 * index]!);
      view.setUint32(at + 4, this.#keys[2 * index + 1]!);
      view.setFloat64(at + 8, this.#offsets[index]!);
      view.setFloat64(at + 16, this.#lastValues[index]!);
      at += ENTRY_BYTES;
    }
    return new Uint8Array(view.buffer);
  }

  /** Parses the output of `encode`. Returns undefined if the bytes are malformed. */
  static decode(bytes: Uint8Array): CounterOffsets | undefined {
    if (bytes.length % ENTRY_BYTES !== 0) return undefined;
    const view = new DataView(bytes.buffer, bytes.byteOffset, bytes.length);
    const offsets = new CounterOffsets();
    for (let at = 0; at < bytes.length; at += ENTRY_BYTES) {
      const [offset, lastValue] = [view.getFloat64(at + 8), view.getFloat64(at + 16)];
      const low = view.getUint32(at + 4);
      if (low === 0 || !Number.isFinite(offset) || !Number.isFinite(lastValue)) return undefined;
      offsets.#add(view.getUint32(at), low, offset, lastValue);
    }
    return offsets;
  }

  #add(high: number, low: number, offset: number, lastValue: number): void {
    if (2 * (this.#size + 1) > this.#offsets.length) this.#rebuild(2 * this.#offsets.length);
    const index = this.#findMatchingOrEmptyIndex(high, low);
    if (this.#isEmpty(index)) this.#size++;
    this.#keys[2 * index] = high;
    this.#keys[2 * index + 1] = low;
    this.setAt(index, offset, lastValue);
  }

  /** Returns the index of the key's entry, or of the empty entry where it would be inserted. */
  #findMatchingOrEmptyIndex(high: number, low: number): number {
    const mask = this.#offsets.length - 1;
    let index = low & mask;
    while (!this.#isEmpty(index) && (this.#keys[2 * index] !== high || this.#keys[2 * index + 1] !== low)) {
      index = (index + 1) & mask;
    }
    return index;
  }

  #isEmpty(index: number): boolean {
    return this.#keys[2 * index + 1] === 0;
  }

  #rebuild(capacity: number, isKept: (lastValue: number) => boolean = () => true): void {
    const [keys, offsets, lastValue] = [this.#keys, this.#offsets, this.#lastValues];
    this.#keys = new Uint32Array(2 * capacity);
    this.#offsets = new Float64Array(capacity);
    this.#lastValues = new Float64Array(capacity);
    this.#size = 0;
    for (let index = 0; index < offsets.length; index++) {
      const low = keys[2 * index + 1]!;
      if (low !== 0 && isKept(lastValue[index]!)) this.#add(keys[2 * index]!, low, offsets[index]!, lastValue[index]!);
    }
  }
}

function highHash(bytes: Uint8Array, start: number, end: number): number {
  let hash = 0x243f6a88;
  for (let at = start; at < end; at++) {
    hash = Math.imul(hash ^ bytes[at]!, 0x2c1b3c6d);
    hash ^= hash >>> 15;
  }
  return hash >>> 0;
}

/** Returns the low word of a series key. Never returns 0, which marks an empty table entry. */
function lowHash(bytes: Uint8Array, start: number, end: number): number {
  let hash = 0x13198a2e;
  for (let at = start; at < end; at++) {
    hash = Math.imul(hash ^ bytes[at]!, 0x297a2d39);
    hash ^= hash >>> 13;
  }
  return (hash >>> 0) || 1;
}
