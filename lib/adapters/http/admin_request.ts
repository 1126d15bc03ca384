/**
 * Sends a request to Envoy's admin interface and classifies its failure. Every request opens a new connection, because
 * a draining Envoy keeps responding on the connections that it has already accepted (ADR 2).
 *
 * @module
 */

import { formatAddress } from "../../base/address.ts";
import { describeError } from "../../base/errors.ts";
import { readBodyTextWithSizeLimit } from "../../base/limited_read.ts";
import type { AdminAddress } from "../../core/model/epoch.ts";
import type { AdminFailure } from "../../core/model/event.ts";
import { HttpConnection } from "./http_client.ts";

/** The response to an admin request, or the reason why there was none. */
export type AdminResult =
  | { readonly kind: "reply"; readonly status: number; readonly body: string }
  /**
   * The request failed. `why` is `refused` if nothing listens, `timeout` if the listener does not respond, `garbage` if
   * the response is invalid or too large, and `unasked` if the fault lies with epochd.
   */
  | { readonly kind: "none"; readonly why: AdminFailure; readonly detail: string };

/** A request to Envoy's admin interface, with its time and size limits. */
export interface AdminRequest {
  readonly method: "GET" | "POST";
  /** The URL path and query string. */
  readonly target: string;
  /** The timeout for connecting, sending the request and reading the response, all together. */
  readonly timeoutMs: number;
  /** Called each time `timeoutMs` has elapsed. If it returns true, the request gets that long again. */
  readonly shouldKeepWaiting?: () => boolean;
  /** The maximum size of the response body. */
  readonly maxBytes: number;
}

/** If the timeout timer fires this late, epochd itself was suspended or overloaded, so Envoy is not to blame. */
const MAX_TIMER_DELAY_MS = 500;

/** Matches ENOMEM, ENFILE, EMFILE and EADDRNOTAVAIL, which mean that epochd itself has run out of a resource. */
const LOCAL_RESOURCE_ERROR = /\(os error (?:12|23|24|99)\)/;

/** Sends one request to Envoy's admin interface on a new connection and reads the whole response. Never rejects. */
export async function sendAdminRequest(address: AdminAddress, request: AdminRequest): Promise<AdminResult> {
  const { method, target, timeoutMs, shouldKeepWaiting, maxBytes } = request;
  const failure = (why: AdminFailure, detail: string): AdminResult => {
    return { kind: "none", why, detail: `${method} ${target} of ${formatAddress(address)}: ${detail}` };
  };

  let timer: ReturnType<typeof setTimeout> | undefined;
  const timedOut = new Promise<AdminResult>((resolve) => {
    const startTimer = (totalMs: number) => {
      const dueAtMs = performance.now() + timeoutMs;
      timer = setTimeout(() => {
        if (shouldKeepWaiting?.()) return startTimer(totalMs + timeoutMs);
        resolve(
          performance.now() - dueAtMs > MAX_TIMER_DELAY_MS
            ? failure("unasked", "epochd itself was suspended or overloaded during the request")
            : failure("timeout", `no response within ${totalMs} ms`),
        );
      }, timeoutMs);
    };
    startTimer(timeoutMs);
  });

  let connection: HttpConnection | undefined;
  let isFinished = false;
  const exchange = async (): Promise<AdminResult> => {
    try {
      connection = await HttpConnection.open(address);
      // A connect cannot be cancelled, so it may complete after the timeout.
      if (isFinished) connection.close();
      const { status, body } = await connection.send({ method, target });
      return { kind: "reply", status, body: await readBodyTextWithSizeLimit(body, maxBytes) };
    } catch (error) {
      return failure(classifyError(error, connection?.hasReceivedData ?? false), describeError(error));
    }
  };

  try {
    return await Promise.race([exchange(), timedOut]);
  } finally {
    isFinished = true;
    clearTimeout(timer);
    connection?.close();
  }
}

function classifyError(error: unknown, hasReceivedData: boolean): AdminFailure {
  if (error instanceof Deno.errors.ConnectionRefused || error instanceof Deno.errors.NotFound) return "refused";
  // Closing a listening socket resets the connections in its backlog, so this too means that nothing listens.
  const isReset = error instanceof Deno.errors.ConnectionReset || error instanceof Deno.errors.BrokenPipe;
  if (isReset && !hasReceivedData) return "refused";
  // Connecting to a unix socket fails with EAGAIN when the backlog of a suspended process is full.
  if (error instanceof Deno.errors.WouldBlock || error instanceof Deno.errors.TimedOut) return "timeout";
  return LOCAL_RESOURCE_ERROR.test(String(error)) ? "unasked" : "garbage";
}
