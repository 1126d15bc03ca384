export interface OtelSettings {
  /** The full URL that traces are posted to. */
  readonly endpoint: string;
  readonly headers: Readonly<Record<string, string>>;
  readonly timeoutMs: number;
  readonly resource: Readonly<Record<string, string>>;
}

const DEFAULT_TIMEOUT_MS = 10_000;

/**
 * Reads trace export settings from the standard `OTEL_*` environment variables. Returns undefined if tracing is off, or
 * an error message if the settings are invalid.
 */
export function readOtelSettings(env: (name: string) => string | undefined): OtelSettings | string | undefined {
  const read = (name: string) => env(name)?.trim() || undefined;
  if (read("OTEL_SDK_DISABLED")?.toLowerCase() === "true" || read("OTEL_TRACES_EXPORTER") === "none") return undefined;
  const base = read("OTEL_EXPORTER_OTLP_ENDPOINT");
  const given = read("OTEL_EXPORTER_OTLP_TRACES_ENDPOINT") ??
    (base === undefined ? undefined : `${base.replace(/\/+$/, "")}/v1/traces`);
  if (given === undefined) return undefined;
  if (!/^https?:\/\//i.test(given) || !URL.canParse(given)) {
    return `invalid OTLP endpoint ${given}: expected a URL such as http://127.0.0.1:4318`;
  }
  const protocol = read("OTEL_EXPORTER_OTLP_TRACES_PROTOCOL") ?? read("OTEL_EXPORTER_OTLP_PROTOCOL");
  if (protocol === "grpc") {
    return `cannot send traces to ${given} over grpc: epochd supports only OTLP/HTTP with JSON; ` +
      "use the collector's HTTP endpoint, usually port 4318";
  }
  const timeout = Number(read("OTEL_EXPORTER_OTLP_TRACES_TIMEOUT") ?? read("OTEL_EXPORTER_OTLP_TIMEOUT") ?? NaN);
  const resource = { "service.name": "epochd", ...parseKeyValueList(read("OTEL_RESOURCE_ATTRIBUTES")) };
  const name = read("OTEL_SERVICE_NAME");
  return {
    endpoint: given,
    headers: {
      ...parseKeyValueList(read("OTEL_EXPORTER_OTLP_HEADERS")),
      ...parseKeyValueList(read("OTEL_EXPORTER_OTLP_TRACES_HEADERS")),
    },
    timeoutMs: timeout > 0 ? timeout : DEFAULT_TIMEOUT_MS,
    resource: name === undefined ? resource : { ...resource, "service.name": name },
  };
}

/** Parses a list such as `key=value,other=va%2Clue`, with percent-encoded values. */
function parseKeyValueList(text: string | undefined): Readonly<Record<string, string>> {
  const found: Record<string, string> = {};
  for (const pair of text?.split(",") ?? []) {
    const equals = pair.indexOf("=");
    if (equals > 0) found[pair.slice(0, equals).trim()] = percentDecode(pair.slice(equals + 1).trim());
  }
  return found;
}

function percentDecode(text: string): string {
  try {
    return decodeURIComponent(text);
  } catch {
    return text;
  }
}
