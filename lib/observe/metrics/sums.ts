// Owns: what earlier epochs have counted, by series, in 48 to 96 bytes each however long its name is. Pure. Must not: know Envoy.
// The names of 50,000 series are 7 MB. So a series is known by a hash of 64 bits: that two of 50,000 share one is as likely as 1 in 10^10.

const LEAST_PLACES = 1_024;
const ENTRY_BYTES = 24;
/** Of a series whose sum has what the epoch of now has counted in it. */
const ENDED = Number.NaN;

/** A 64-bit hash of a series. */
export interface SeriesKey {
  readonly high: number;
  readonly low: number;
}

/** The key of the series whose name and labels are `bytes` from `start` to `end`. */
export function seriesKey(bytes: Uint8Array, start: number, end: number): SeriesKey {
  return { high: highHash(bytes, start, end), low: lowHash(bytes, start, end) };
}

/** The key of a later series with the same name and labels. Occurrence 0 is the series itself. */
export function duplicateKey({ high, low }: SeriesKey, occurrence: number): SeriesKey {
  return { high: (high + occurrence) >>> 0, low };
}

export class Sums {
  /** Two for each place; of an empty one the second is 0. */
  #keys = new Uint32Array(2 * LEAST_PLACES);
  #sums = new Float64Array(LEAST_PLACES);
  #seen = new Float64Array(LEAST_PLACES);
  #size = 0;

  get size(): number {
    return this.#size;
  }

  /** The place of a series, or -1 if it has none. */
  find({ high, low }: SeriesKey): number {
    const place = this.#placeOf(high, low);
    return this.#isEmpty(place) ? -1 : place;
  }

  sumAt(place: number): number {
    return this.#sums[place]!;
  }

  /** What the epoch of now had counted when it was last seen. */
  seenAt(place: number): number {
    return this.#seen[place]!;
  }

  putAt(place: number, sum: number, seen: number): void {
    this.#sums[place] = sum;
    this.#seen[place] = seen;
  }

  /** The epoch of now ends, and this series has come to `sum`, what earlier epochs have counted included. */
  end(key: SeriesKey, sum: number): void {
    const place = this.find(key);
    if (place >= 0) this.putAt(place, sum, ENDED);
    else this.#add(key.high, key.low, sum, ENDED);
  }

  /**
   * After `end` of all series: the next epoch has counted nothing yet. A series that the last one did not show any more is kept: Envoy makes some when
   * they are first needed, such as that of a code 503, so it may come back. Of names that never do there would be ever more, so only where these are few,
   * or fewer than the others.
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

  /** Undefined for what `encode` has not made. */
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

  /** Where it is, or where it is to be put. */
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

/** Never 0: that is an empty place. */
function lowHash(bytes: Uint8Array, start: number, end: number): number {
  let hash = 0x13198a2e;
  for (let at = start; at < end; at++) {
    hash = Math.imul(hash ^ bytes[at]!, 0x297a2d39);
    hash ^= hash >>> 13;
  }
  return (hash >>> 0) || 1;
}
