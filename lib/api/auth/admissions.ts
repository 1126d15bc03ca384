import type { Identify, Identity } from "./client_identity.ts";

interface Admission {
  readonly identity: Identity;
  readonly again: () => Identity;
  readonly end: () => void;
}

/** How often identities are rechecked, since a certificate can expire without any file changing. */
const REVIEW_MS = 60_000;

/** Tracks requests in progress, and aborts those whose client has lost its credentials or changed its role. */
export class Admissions {
  readonly #open = new Set<Admission>();
  readonly #timer = setInterval(() => this.review(), REVIEW_MS);

  constructor() {
    Deno.unrefTimer(this.#timer as unknown as number);
  }

  /** Tracks a request. Returns a signal that aborts when `gone` does, or when the client's identity or role changes. */
  admit(request: Request, identify: Identify, gone: AbortSignal): AbortSignal {
    const revoked = new AbortController();
    // Copy only the headers. They identify the client, and the body is left for the route handler.
    const asked = new Request(request.url, { headers: request.headers });
    const admission = { identity: identify(asked), again: () => identify(asked), end: () => revoked.abort() };
    this.#open.add(admission);
    gone.addEventListener("abort", () => this.#open.delete(admission), { once: true });
    if (gone.aborted) this.#open.delete(admission);
    return AbortSignal.any([gone, revoked.signal]);
  }

  /** Rechecks the identity of every open request. Call it when keys, roles or the client CA change. */
  review(): void {
    for (const admission of this.#open) {
      const { who, role } = admission.again();
      if (who === admission.identity.who && role === admission.identity.role) continue;
      this.#open.delete(admission);
      admission.end();
    }
  }

  close(): void {
    clearInterval(this.#timer);
  }
}
