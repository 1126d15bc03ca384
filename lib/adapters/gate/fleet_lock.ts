/**
 * A client for the FleetLock protocol, as served by airlock and Poseidon's fleetlock. See
 * https://coreos.github.io/zincati/development/fleetlock/protocol.
 *
 * @module
 */

import { BodyTooLarge, readBodyTextWithSizeLimit } from "../../base/limited_read.ts";
import type { GateResponse } from "../../core/model/gate.ts";
import { describeError } from "../../base/errors.ts";
import type { GateBackend } from "./recorded_gate.ts";

/** The FleetLock server and this node's identity on it. */
export interface FleetLockOptions {
  readonly url: string;
  readonly group: string;
  /** The name under which this node holds the lock. It must stay the same across restarts of epochd. */
  readonly id: string;
  readonly timeoutMs?: number;
}

const TIMEOUT_MS = 5_000;
const MAX_BODY_BYTES = 65_536;
const MAX_MESSAGE_LENGTH = 300;

type LockResult = { readonly kind: "done" } | Exclude<GateResponse, { readonly kind: "open" }>;

/** A fleet gate that acquires a lock from a FleetLock server before a hot restart and releases it afterwards. */
export class FleetLock implements GateBackend {
  readonly usesLock = true;

  constructor(private readonly options: FleetLockOptions) {}

  async requestApproval(): Promise<GateResponse> {
    const reply = await this.#post("pre-reboot");
    return reply.kind === "done" ? { kind: "open" } : reply;
  }

  async releaseLock(): Promise<string | undefined> {
    const reply = await this.#post("steady-state");
    return reply.kind === "done" ? undefined : reply.kind === "closed" ? reply.why : reply.problem;
  }

  async #post(operation: "pre-reboot" | "steady-state"): Promise<LockResult> {
    const { url, group, id, timeoutMs = TIMEOUT_MS } = this.options;
    const target = `${url.replace(/\/+$/, "")}/v1/${operation}`;
    try {
      const response = await fetch(target, {
        method: "POST",
        headers: { "fleet-lock-protocol": "true", "content-type": "application/json" },
        body: JSON.stringify({ client_params: { id, group } }),
        // Do not follow redirects: the `fleet-lock-protocol` header asserts that the request was not redirected.
        redirect: "manual",
        signal: AbortSignal.timeout(timeoutMs),
      });
      if (response.status === 200) {
        await response.body?.cancel();
        return { kind: "done" };
      }
      const text = await readBodyTextWithSizeLimit(response.body, MAX_BODY_BYTES).catch((error) => {
        // An oversized error body must still count as a denial. Treating the server as unreachable could let the
        // handoff start without the lock.
        if (error instanceof BodyTooLarge) return error.message;
        throw error;
      });
      return classifyErrorResponse(target, response.status, extractErrorMessage(text));
    } catch (error) {
      const why = error instanceof DOMException && error.name === "TimeoutError"
        ? `no response within ${timeoutMs} ms`
        : describeError(error);
      return { kind: "away", problem: `POST ${target}: ${why}` };
    }
  }
}

/**
 * Classifies an error response as a denial or as an unreachable server. Any status but 200 is a denial (airlock always
 * uses 500). Since a handoff may proceed when the server is unreachable, only clear cases count as that: 502 to 504
 * from a proxy, and airlock timing out on etcd.
 */
function classifyErrorResponse(target: string, status: number, text: string): LockResult {
  const isUnreachable = (status >= 502 && status <= 504) || /context deadline exceeded/.test(text);
  const message = `${target} returned status ${status}${text === "" ? "" : `: ${text}`}`;
  return isUnreachable ? { kind: "away", problem: message } : { kind: "closed", why: message };
}

/** Extracts a one-line message from an error body, which is plain text or `{"kind": ..., "value": ...}`. */
function extractErrorMessage(text: string): string {
  let plain = text;
  try {
    const { value } = JSON.parse(text);
    if (typeof value === "string") plain = value;
  } catch {
    // The body is not JSON, so use it as it is.
  }
  return plain.replaceAll(/\s+/g, " ").trim().slice(0, MAX_MESSAGE_LENGTH);
}
