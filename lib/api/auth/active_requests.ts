import type { Identify, Identity } from "./client_identity.ts";

interface ActiveRequest {
  readonly identity: Identity;
  readonly reidentify: () => Identity;
  readonly abort: () => void;
}

/** How often identities are rechecked, since a certificate can expire without any file changing. */
const RECHECK_MS = 60_000;

/** Tracks requests in progress, and aborts those whose client has lost its credentials or changed its role. */
export class ActiveRequests {
  readonly #open = new Set<ActiveRequest>();
  readonly #timer = setInterval(() => this.abortRequestsWithChangedIdentity(), RECHECK_MS);

  constructor() {
    Deno.unrefTimer(this.#timer as unknown as number);
  }

  /**
   * Tracks a request. Returns a signal that aborts when the client disconnects, or when its identity or role changes.
   */
  abortOnDisconnectOrRevocation(request: Request, identify: Identify, clientDisconnected: AbortSignal): AbortSignal {
    // Avoid `AbortSignal.any`. Deno 2.6.10 garbage-collects its result even if that has listeners, and the request would
    // then count against the client's quota forever.
    const ended = new AbortController();
    // Copy only the headers. They identify the client, and the body is left for the route handler.
    const headersOnly = new Request(request.url, { headers: request.headers });
    const active = {
      identity: identify(headersOnly),
      reidentify: () => identify(headersOnly),
      abort: () => {
        this.#open.delete(active);
        ended.abort();
      },
    };
    this.#open.add(active);
    clientDisconnected.addEventListener("abort", active.abort, { once: true });
    if (clientDisconnected.aborted) active.abort();
    return ended.signal;
  }

  /** Rechecks the identity of every open request. Call it when keys, roles or the client CA change. */
  abortRequestsWithChangedIdentity(): void {
    for (const active of this.#open) {
      const { who, role } = active.reidentify();
      if (who !== active.identity.who || role !== active.identity.role) active.abort();
    }
  }

  stopRecheckTimer(): void {
    clearInterval(this.#timer);
  }
}
