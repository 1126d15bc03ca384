// Owns: the places of a fleet by the FleetLock protocol, as airlock and Poseidon's fleetlock serve it. Must not: remember a place.
// https://coreos.github.io/zincati/development/fleetlock/protocol

import { BodyTooLarge, readLimited } from "../../base/limited_read.ts";
import type { GateAnswer } from "../../core/model/gate.ts";
import { reason } from "../../base/errors.ts";
import type { GateBackend } from "./recorded_gate.ts";

export interface FleetLockOptions {
  readonly url: string;
  readonly group: string;
  /** Who holds a place: the same before and after a restart. */
  readonly id: string;
  readonly timeoutMs?: number;
}

const TIMEOUT_MS = 5_000;
const MAX_BODY_BYTES = 65_536;
const MAX_SAID = 300;

type Reply = { readonly kind: "done" } | Exclude<GateAnswer, { readonly kind: "open" }>;

export class FleetLock implements GateBackend {
  readonly hasPlaces = true;

  constructor(private readonly options: FleetLockOptions) {}

  async ask(): Promise<GateAnswer> {
    const reply = await this.#post("pre-reboot");
    return reply.kind === "done" ? { kind: "open" } : reply;
  }

  async leave(): Promise<string | undefined> {
    const reply = await this.#post("steady-state");
    return reply.kind === "done" ? undefined : reply.kind === "closed" ? reply.why : reply.problem;
  }

  async #post(operation: "pre-reboot" | "steady-state"): Promise<Reply> {
    const { url, group, id, timeoutMs = TIMEOUT_MS } = this.options;
    const target = `${url.replace(/\/+$/, "")}/v1/${operation}`;
    try {
      const response = await fetch(target, {
        method: "POST",
        headers: { "fleet-lock-protocol": "true", "content-type": "application/json" },
        body: JSON.stringify({ client_params: { id, group } }),
        // The protocol's header says that no request of another kind was led here.
        redirect: "manual",
        signal: AbortSignal.timeout(timeoutMs),
      });
      if (response.status === 200) {
        await response.body?.cancel();
        return { kind: "done" };
      }
      const text = await readLimited(response.body, MAX_BODY_BYTES).catch((error) => {
        // The status alone is a refusal. As "away", it could let the handoff start without the lock.
        if (error instanceof BodyTooLarge) return error.message;
        throw error;
      });
      return judge(target, response.status, said(text));
    } catch (error) {
      const why = error instanceof DOMException && error.name === "TimeoutError"
        ? `no answer in ${timeoutMs} ms`
        : reason(error);
      return { kind: "away", problem: `ask ${target}: ${why}` };
    }
  }
}

/**
 * Every status but 200 is a "no", and airlock has 500 for all of them. Only what is certainly no word of the fleet counts as away, since a
 * handoff may go on then: a proxy without a server, and airlock without its etcd.
 */
function judge(target: string, status: number, text: string): Reply {
  const isAway = (status >= 502 && status <= 504) || /context deadline exceeded/.test(text);
  const answered = `${target} answers ${status}${text === "" ? "" : `: ${text}`}`;
  return isAway ? { kind: "away", problem: answered } : { kind: "closed", why: answered };
}

/** Plain, or `{"kind": ..., "value": ...}`. */
function said(text: string): string {
  let plain = text;
  try {
    const { value } = JSON.parse(text);
    if (typeof value === "string") plain = value;
  } catch {
    // Plain it is.
  }
  return plain.replaceAll(/\s+/g, " ").trim().slice(0, MAX_SAID);
}
