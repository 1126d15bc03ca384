/**
 * Byte positions of one sample line. The name, labels and a space run from `start` to `valueAt`, and the value from
 * `valueAt` to `end`.
 */
export interface SampleLine {
  readonly start: number;
  readonly valueAt: number;
  readonly end: number;
  readonly value: number;
}

/**
 * Receives the single line of a counter, or all lines of one histogram in the order in which Envoy writes them:
 * ascending buckets, sum, count (1.38.3 to 1.40.0).
 */
export type MetricCallback = (bytes: Uint8Array, lines: readonly SampleLine[], type: "counter" | "histogram") => void;

const [NEW_LINE, SPACE, HASH, BRACE] = [10, 32, 35, 123];
/** Size limit for one metric, far above that of any real histogram. */
const MAX_METRIC_BYTES = 1_048_576;
const COUNT = new TextEncoder().encode("_count");
const decoder = new TextDecoder();

/**
 * A streaming parser that finds counters and histograms in the Prometheus text format. Buffers at most one incomplete
 * metric between chunks.
 */
export class ExpositionParser {
  /**
   * The input buffer, reused for every chunk. Bytes before `#done` have been returned, and the rest is an incomplete
   * metric.
   */
  #bytes = new Uint8Array(0);
  #done = 0;
  #filled = 0;
  /** The type from the last `# TYPE` line, or undefined if lines of that type are skipped. */
  #type: "counter" | "histogram" | undefined;

  constructor(private readonly onMetric: MetricCallback) {}

  /**
   * Parses the next chunk and returns the text up to the end of the last complete metric. The callback's positions
   * refer to the returned bytes, which are valid until the next call.
   *
   * @throws {Error} If a single metric exceeds 1 MiB.
   */
  parseChunk(chunk: Uint8Array): Uint8Array {
    const bytes = this.#append(chunk);
    let [done, lines]: [number, SampleLine[]] = [0, []];
    let start = 0;
    for (let end = bytes.indexOf(NEW_LINE); end >= 0; start = end + 1, end = bytes.indexOf(NEW_LINE, start)) {
      if (bytes[start] === HASH) {
        this.#updateMetricTypeFromComment(bytes.subarray(start, end));
        lines = [];
      } else if (this.#type !== undefined && start < end) {
        const line = parseSampleLine(bytes, start, end);
        lines.push(line);
        if (this.#type === "histogram" && !isHistogramCountLine(bytes, line)) continue;
        this.onMetric(bytes, lines, this.#type);
        lines = [];
      }
      done = end + 1;
    }
    this.#done = done;
    if (bytes.length - done > MAX_METRIC_BYTES) throw new Error(`a metric is larger than ${MAX_METRIC_BYTES} bytes`);
    return bytes.subarray(0, done);
  }

  #append(chunk: Uint8Array): Uint8Array {
    const rest = this.#bytes.subarray(this.#done, this.#filled);
    this.#filled = rest.length + chunk.length;
    if (this.#filled > this.#bytes.length) this.#bytes = new Uint8Array(2 * this.#filled);
    this.#bytes.set(rest);
    this.#bytes.set(chunk, rest.length);
    return this.#bytes.subarray(0, this.#filled);
  }

  /** Whether the input so far ends with a complete metric. */
  get isComplete(): boolean {
    return this.#done === this.#filled;
  }

  #updateMetricTypeFromComment(bytes: Uint8Array): void {
    const [, what, , type] = decoder.decode(bytes).split(" ");
    if (what === "TYPE") this.#type = type === "counter" || type === "histogram" ? type : undefined;
  }
}

/** Locates the value after the line's last space. Envoy writes no timestamp after a value (1.38.3 to 1.40.0). */
function parseSampleLine(bytes: Uint8Array, start: number, end: number): SampleLine {
  let valueAt = end;
  while (valueAt > start && bytes[valueAt - 1] !== SPACE) valueAt--;
  return { start, valueAt, end, value: parseValue(bytes, valueAt, end) };
}

/** Parses a sample value. Most values are integers, which are parsed without allocating a string. */
function parseValue(bytes: Uint8Array, valueAt: number, end: number): number {
  let value = 0;
  for (let at = valueAt; at < end; at++) {
    const digit = bytes[at]! - 48;
    if (digit < 0 || digit > 9 || at - valueAt > 14) return Number(decoder.decode(bytes.subarray(valueAt, end)));
    value = 10 * value + digit;
  }
  return value;
}

function isHistogramCountLine(bytes: Uint8Array, { start, valueAt }: SampleLine): boolean {
  const brace = bytes.indexOf(BRACE, start);
  const nameEnd = brace < 0 || brace >= valueAt ? valueAt - 1 : brace;
  const at = nameEnd - COUNT.length;
  return at > start && COUNT.every((byte, offset) => bytes[at + offset] === byte);
}
