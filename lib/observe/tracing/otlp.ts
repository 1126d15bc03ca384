import http from "node:http";
import type { HandoffRecord } from "../handoff_history/handoff_tracker.ts";
import type { OtelSettings } from "./otel_settings.ts";
import { buildHandoffSpans, encodeAttribute, type Span } from "./trace.ts";
import { version } from "../../base/version.ts";
import { getErrorMessage } from "../../base/errors.ts";

export interface OtlpOptions extends OtelSettings {
  readonly onError: (problem: string) => void;
  readonly retryMs?: number;
}

/** Maximum number of traces queued while the collector is unreachable. The oldest is dropped first. */
const MAX_QUEUED_TRACES = 64;
const DEFAULT_RETRY_MS = 30_000;

/**
 * Sends handoff traces to a collector in the background, using OTLP/HTTP with JSON. Retries transient failures, and
 * reports only the first of consecutive failures.
 */
export class OtlpExporter {
  #waiting: (readonly Span[])[] = [];
  #sending: Promise<void> | undefined;
  #retry: ReturnType<typeof setTimeout> | undefined;
  #hasReportedError = false;

  constructor(private readonly options: OtlpOptions) {}

  enqueueHandoffTrace(entry: HandoffRecord): void {
    this.#waiting.push(buildHandoffSpans(entry));
    if (this.#waiting.length > MAX_QUEUED_TRACES) this.#waiting.shift();
    clearTimeout(this.#retry);
    this.#sending ??= this.#sendQueuedTraces();
  }

  /** Makes a last attempt to send the queued traces, and resolves whether or not it succeeds. */
  async flushWithoutRetry(): Promise<void> {
    clearTimeout(this.#retry);
    if (this.#waiting.length > 0) this.#sending ??= this.#sendQueuedTraces();
    await this.#sending;
    clearTimeout(this.#retry);
  }

  async #sendQueuedTraces(): Promise<void> {
    while (this.#waiting.length > 0) {
      const traces = this.#waiting;
      this.#waiting = [];
      const failed = await this.#post(traces.flat());
      if (failed === undefined) {
        this.#hasReportedError = false;
        continue;
      }
      if (failed.isRetryable) this.#waiting = [...traces, ...this.#waiting].slice(-MAX_QUEUED_TRACES);
      if (!this.#hasReportedError) this.options.onError(`send traces to ${this.options.endpoint}: ${failed.reason}`);
      this.#hasReportedError = true;
      if (failed.isRetryable) {
        this.#retry = setTimeout(
          () => this.#sending ??= this.#sendQueuedTraces(),
          this.options.retryMs ?? DEFAULT_RETRY_MS,
        );
      }
      break;
    }
    this.#sending = undefined;
  }

  async #post(spans: readonly Span[]): Promise<{ readonly reason: string; readonly isRetryable: boolean } | undefined> {
    const { endpoint, headers, timeoutMs, resource } = this.options;
    const body = JSON.stringify({
      resourceSpans: [{
        resource: { attributes: Object.entries(resource).map(([key, value]) => encodeAttribute(key, value)) },
        scopeSpans: [{ scope: { name: "epochd", version }, spans }],
      }],
    });
    const all = { ...headers, "content-type": "application/json" };
    try {
      const status = isPlainHttpLoopbackUrl(endpoint)
        ? await postWithoutProxy(endpoint, all, body, timeoutMs)
        : await postWithFetch(endpoint, all, body, timeoutMs);
      if (status < 300) return undefined;
      // Retry only 429 and 5xx. Other errors, such as a wrong key or path, would recur.
      return { reason: `status ${status}`, isRetryable: status === 429 || status >= 500 };
    } catch (error) {
      const reason = error instanceof Error && error.name === "TimeoutError"
        ? `no response within ${timeoutMs} ms`
        : getErrorMessage(error);
      return { reason, isRetryable: true };
    }
  }
}

/** Posts to a remote collector with `fetch`, which honours HTTP_PROXY and NO_PROXY. Returns the status code. */
async function postWithFetch(
  url: string,
  headers: Record<string, string>,
  body: string,
  timeoutMs: number,
): Promise<number> {
  const response = await fetch(url, {
    method: "POST",
    headers,
    body,
    redirect: "error",
    signal: AbortSignal.timeout(timeoutMs),
  });
  await response.body?.cancel();
  return response.status;
}

/**
 * Posts to a loopback collector with node:http, because Deno's `fetch` uses HTTP_PROXY even for 127.0.0.1. Returns the
 * status code.
 */
function postWithoutProxy(
  url: string,
  headers: Record<string, string>,
  body: string,
  timeoutMs: number,
): Promise<number> {
  return new Promise((resolve, reject) => {
    const length = String(new TextEncoder().encode(body).length);
    const request = http.request(url, {
      method: "POST",
      agent: false,
      headers: { ...headers, "content-length": length },
    });
    const timer = setTimeout(() => {
      request.destroy();
      reject(Object.assign(new Error("timeout"), { name: "TimeoutError" }));
    }, timeoutMs);
    request.once("error", (error: Error) => {
      clearTimeout(timer);
      reject(error);
    });
    request.once("response", (response) => {
      clearTimeout(timer);
      response.destroy();
      resolve(response.statusCode ?? 0);
    });
    request.end(body);
  });
}

function isPlainHttpLoopbackUrl(url: string): boolean {
  const { protocol, hostname } = new URL(url);
  return protocol === "http:" && (hostname === "localhost" || hostname === "[::1]" || hostname.startsWith("127."));
}
