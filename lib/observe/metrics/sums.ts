/**
 * Stores counter offsets: what earlier epochs counted for each Prometheus series.
 *
 * The names of 50,000 series take 7 MB, so a series is identified by a 64-bit hash and takes 48 to 96 bytes. The
 * probability of a collision among 50,000 series is 1 in 10^10. @module
 */

const LEAST_PLACES = 1_024;
const ENTRY_BYTES = 24;
/** Stored as the last seen value to mark a series whose offset already includes the current epoch's count. */
const ENDED = Number.NaN;

/** A 64-bit hash of a series. */
export interface SeriesKey {
  readonly high: number;
  readonly low: number;
}

/** Hashes a series' name and labels, which are `bytes` from `start` to `end`. */
export function seriesKey(bytes: Uint8Array, start: number, end: number): SeriesKey {
  return { high: highHash(bytes, start, end), low: lowHash(bytes, start, end) };
}

/** Returns the key of a later series with the same name and labels. Occurrence 0 is the first such series. */
export function duplicateKey({ high, low }: SeriesKey, occurrence: number): SeriesKey {
  return { high: (high + occurrence) >>> 0, low };
}

/** An open-addressing hash table from series key to the series' offset and its last seen value. */
export class Sums {
  /** Two words per entry, high then low. A low word of 0 marks an empty entry. */
  #keys = new Uint32Array(2 * LEAST_PLACES);
  #sums = new Float64Array(LEAST_PLACES);
  #seen = new Float64Array(LEAST_PLACES);
  #size = 0;

  get size(): number {
    return this.#size;
  }

  /** Returns the table index of a series, or -1 if it has no entry. */
  find({ high, low }: SeriesKey): number {
    const place = this.#placeOf(high, low);
    return this.#isEmpty(place) ? -1 : place;
  }

  sumAt(place: number): number {
    return this.#sums[place]!;
  }

  /** Returns the series' value in the most recent scrape of the current epoch. */
  seenAt(place: number): number {
    return this.#seen[place]!;
  }

  putAt(place: number, sum: number, seen: number): void {
    this.#sums[place] = sum;
    this.#seen[place] = seen;
  }

  /** Records a series' total over all epochs, including the current one, which is being replaced. */
  end(key: SeriesKey, sum: number): void {
    const place = this.find(key);
    if (place >= 0) this.putAt(place, sum, ENDED);
    else this.#add(key.high, key.low, sum, ENDED);
  }

  /**
   * Starts a new epoch whose counts are all 0. Call it after `setFinalTotal` for every series in the final scrape.
   *
   * Series missing from that scrape are kept, because Envoy creates some lazily (the 503 counter, for example) and they
   * may reappear. To limit growth, they are dropped once they outnumber both the other series and `MIN_CAPACITY`.
   */
  beginNext(): void {
    let ended = 0;
    for (const seen of this.#seen) if (Number.isNaN(seen)) ended++;
    if (this.#size - ended > Math.max(ended, LEAST_PLACES)) this.#rebuild(this.#sums.length, Number.isNaN);
    for (let place = 0; place < this.#sums.length; place++) {
      const seen = this.#seen[place]!;
      this.putAt(place, this.#sums[place]! + (Number.isNaN(seen) ? 0 : seen), 0);
    }
  }

  encode(): Uint8Array<ArrayBuffer> {
    const view = new DataView(new ArrayBuffer(this.#size * ENTRY_BYTES));
    let at = 0;
    for (let place = 0; place < this.#sums.length; place++) {
      if (this.#isEmpty(place)) continue;
      view.setUint32(at, this.#keys[2 * place]!);
      view.setUint32(at + 4, this.#keys[2 * place + 1]!);
      view.setFloat64(at + 8, this.#sums[place]!);
      view.setFloat64(at + 16, this.#seen[place]!);
      at += ENTRY_BYTES;
    }
    return new Uint8Array(view.buffer);
  }

  /** Parses the output of `encode`. Returns undefined if the bytes are malformed. */
  static decode(bytes: Uint8Array): Sums | undefined {
    if (bytes.length % ENTRY_BYTES !== 0) return undefined;
    const view = new DataView(bytes.buffer, bytes.byteOffset, bytes.length);
    const sums = new Sums();
    for (let at = 0; at < bytes.length; at += ENTRY_BYTES) {
      const [sum, seen] = [view.getFloat64(at + 8), view.getFloat64(at + 16)];
      const low = view.getUint32(at + 4);
      if (low === 0 || !Number.isFinite(sum) || !Number.isFinite(seen)) return undefined;
      sums.#add(view.getUint32(at), low, sum, seen);
    }
    return sums;
  }

  #add(high: number, low: number, sum: number, seen: number): void {
    if (2 * (this.#size + 1) > this.#sums.length) this.#rebuild(2 * this.#sums.length);
    const place = this.#placeOf(high, low);
    if (this.#isEmpty(place)) this.#size++;
    this.#keys[2 * place] = high;
    this.#keys[2 * place + 1] = low;
    this.putAt(place, sum, seen);
  }

  /** Returns the index of the key's entry, or of the empty entry where it would be inserted. */
  #placeOf(high: number, low: number): number {
    const mask = this.#sums.length - 1;
    let place = low & mask;
    while (!this.#isEmpty(place) && (this.#keys[2 * place] !== high || this.#keys[2 * place + 1] !== low)) {
      place = (place + 1) & mask;
    }
    return place;
  }

  #isEmpty(place: number): boolean {
    return this.#keys[2 * place + 1] === 0;
  }

  #rebuild(places: number, isKept: (seen: number) => boolean = () => true): void {
    const [keys, sums, seen] = [this.#keys, this.#sums, this.#seen];
    this.#keys = new Uint32Array(2 * places);
    this.#sums = new Float64Array(places);
    this.#seen = new Float64Array(places);
    this.#size = 0;
    for (let place = 0; place < sums.length; place++) {
      const low = keys[2 * place + 1]!;
      if (low !== 0 && isKept(seen[place]!)) this.#add(keys[2 * place]!, low, sums[place]!, seen[place]!);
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
