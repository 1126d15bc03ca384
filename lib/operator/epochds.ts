// Owns: what epochd says in each container of a fleet: asked by its API with a key, and remembered for a while. Must not: judge it.

import type { V1Pod } from "@kubernetes/client-node";
import { oneLine } from "../observe/words.ts";
import { getFromRemoteSupervisor, type RemoteAddress } from "../api/client/remote.ts";
import { messageOf } from "../base/errors.ts";
import type { Reading, Slot } from "../fleet/model.ts";
import { readingOf } from "../fleet/reading.ts";
import { hasSlots, isReady } from "./objects.ts";

export interface ApiAccess extends Pick<RemoteAddress, "serverName"> {
  /** Of slot b it is the next one. */
  readonly port: number;
  readonly authority: () => string | undefined;
  readonly key: () => string;
}

const ANSWER_MS = 5_000;
const AT_ONCE = 16;
/** Of a pod that the operator changes, and of the others. */
const FRESH_MS = { moving: 1_000, resting: 30_000 };

interface Asked {
  readonly atMs: number;
  readonly wasReady: boolean;
  readonly readings: Readonly<Partial<Record<Slot, Reading>>>;
}

export class Epochds {
  readonly #asked = new Map<string, Asked>();

  constructor(private readonly access: ApiAccess) {}

  /** By uid of the pod. `isMoving`: its answer is wanted soon. */
  async read(pods: readonly V1Pod[], isMoving: (pod: V1Pod) => boolean): Promise<(pod: V1Pod) => Asked["readings"]> {
    const uids = new Set(pods.map(uidOf));
    // Any other pod may belong to another fleet, so it is forgotten only when its reading has expired.
    for (const [uid, { atMs }] of this.#asked) {
      if (!uids.has(uid) && Date.now() - atMs >= FRESH_MS.resting) this.#asked.delete(uid);
    }
    const due = pods.filter((pod) => {
      const asked = this.#asked.get(uidOf(pod));
      if (asked === undefined) return true;
      // It was silent while it started, and would be passed over by a change that begins now.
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

  /** It has changed. */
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
    if (host === undefined) return { kind: "silent", problem: "the pod has no address yet" };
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

/** An epoch that served then serves for longer by now. */
function aged(readings: Asked["readings"], ageMs: number): Asked["readings"] {
  return Object.fromEntries(
    Object.entries(readings).map(([slot, reading]) => [
      slot,
      reading.kind === "serves" ? { ...reading, liveForMs: reading.liveForMs + ageMs } : reading,
    ]),
  );
}

const uidOf = ({ metadata }: V1Pod): string => metadata?.uid ?? "";
