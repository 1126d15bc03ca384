/**
 * Polls the status API of epochd in each container of a fleet and caches the results.
 *
 * @module
 */

import type { V1Pod } from "@kubernetes/client-node";
import { oneLine } from "../observe/words.ts";
import { getFromRemoteSupervisor, type RemoteAddress } from "../api/client/remote.ts";
import { messageOf } from "../base/errors.ts";
import type { Reading, Slot } from "../fleet/model.ts";
import { readingOf } from "../fleet/reading.ts";
import { hasSlots, isReady } from "./objects.ts";

/** How to connect and authenticate to the epochd API of the pods. */
export interface ApiAccess extends Pick<RemoteAddress, "serverName"> {
  /** The API port of slot a. Slot b listens on the next port. */
  readonly port: number;
  readonly authority: () => string | undefined;
  readonly key: () => string;
}

const ANSWER_MS = 5_000;
const AT_ONCE = 16;
/** How long a cached status stays valid, for pods that are being changed and for idle pods. */
const FRESH_MS = { moving: 1_000, resting: 30_000 };

interface Asked {
  readonly atMs: number;
  readonly wasReady: boolean;
  readonly readings: Readonly<Partial<Record<Slot, Reading>>>;
}

/** Caches the status of each pod's epochd containers, by pod UID. */
export class Epochds {
  readonly #asked = new Map<string, Asked>();

  constructor(private readonly access: ApiAccess) {}

  /**
   * Refreshes the expired statuses of `pods` and returns a function that looks up a pod's status. Pods for which
   * `isChanging` returns true are polled more often.
   */
  async read(pods: readonly V1Pod[], isMoving: (pod: V1Pod) => boolean): Promise<(pod: V1Pod) => Asked["readings"]> {
    const uids = new Set(pods.map(uidOf));
    // A pod that is not in `pods` may belong to another fleet, so evict it only once its status has expired.
    for (const [uid, { atMs }] of this.#asked) {
      if (!uids.has(uid) && Date.now() - atMs >= FRESH_MS.resting) this.#asked.delete(uid);
    }
    const due = pods.filter((pod) => {
      const asked = this.#asked.get(uidOf(pod));
      if (asked === undefined) return true;
      // The pod was unreachable while it started. Poll it again, or a rollout that starts now would skip it.
      if (isReady(pod) && !asked.wasReady) return true;
      return Date.now() - asked.atMs >= (isMoving(pod) ? FRESH_MS.moving : FRESH_MS.resting);
    });
    const next = due.values();
    await Promise.all(Array.from({ length: AT_ONCE }, async () => {
      for (const pod of next) this.#asked.set(uidOf(pod), await this.#ask(pod));
    }));
    return (pod) => {
      const { atMs, readings } = this.#asked.get(uidOf(pod)) ?? { atMs: 0, readings: {} };
      return aged(readings, Date.now() - atMs);
    };
  }

  /** Drops the cached status of a pod that the operator has just changed. */
  forget(pod: V1Pod): void {
    this.#asked.delete(uidOf(pod));
  }

  async #ask(pod: V1Pod): Promise<Asked> {
    const slots: readonly Slot[] = hasSlots(pod.spec!) ? ["a", "b"] : ["a"];
    const readings = await Promise.all(slots.map(async (slot) => [slot, await this.#askSlot(pod, slot)] as const));
    return { atMs: Date.now(), wasReady: isReady(pod), readings: Object.fromEntries(readings) };
  }

  async #askSlot({ status }: V1Pod, slot: Slot): Promise<Reading> {
    const host = status?.podIP;
    if (host === undefined) return { kind: "silent", problem: "the pod has no IP address yet" };
    const { access } = this;
    try {
      const address = {
        host,
        port: access.port + (slot === "b" ? 1 : 0),
        serverName: access.serverName,
        authority: access.authority(),
        key: access.key(),
      };
      const answer = await getFromRemoteSupervisor(address, "/v1/status", ANSWER_MS);
      return answer.kind === "ok"
        ? readingOf(answer.value)
        : { kind: "silent", problem: oneLine(answer.why.toWellFormed()) };
    } catch (error) {
      return { kind: "silent", problem: messageOf(error) };
    }
  }
}

/** Adds the age of a cached status to the uptime of each serving epoch. */
function aged(readings: Asked["readings"], ageMs: number): Asked["readings"] {
  return Object.fromEntries(
    Object.entries(readings).map(([slot, reading]) => [
      slot,
      reading.kind === "serves" ? { ...reading, liveForMs: reading.liveForMs + ageMs } : reading,
    ]),
  );
}

const uidOf = ({ metadata }: V1Pod): string => metadata?.uid ?? "";
