/** Parses the Prometheus text format into values keyed by series, which is the metric name with its unparsed labels. */
export function parseExposition(text: string): Map<string, number> {
  const found = new Map<string, number>();
  for (const line of text.split("\n")) {
    const match = /^([a-zA-Z_:][\w:]*(?:\{.*\})?)[ \t]+(\S+)/.exec(line);
    if (match?.[1] !== undefined && match[2] !== undefined) found.set(match[1], parseSampleValue(match[2]));
  }
  return found;
}

function parseSampleValue(text: string): number {
  if (text === "+Inf") return Infinity;
  return text === "-Inf" ? -Infinity : Number(text);
}
