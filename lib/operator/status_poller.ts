/**
 * Polls the status API of epochd in each container of a fleet and caches the results.
 *
 * @module
 */

import type { V1Pod } from "@kubernetes/client-node";
import { sanitiseLine } from "../observe/format.ts";
import { getFromRemoteSupervisor, type RemoteAddress } from "../api/client/remote.ts";
import { getErrorMessage } from "../base/errors.ts";
import type { Slot, SlotStatus } from "../fleet/model.ts";
import { parseFirstServiceStatus } from "../fleet/status_parser.ts";
import { hasTwoEnvoyContainers, isReady } from "./objects.ts";

/** How to connect and authenticate to the epochd API of the pods. */
export interface ApiAccess extends Pick<RemoteAddress, "serverName"> {
  /** The API port of the pod's first Envoy container (`envoy-a`). The second (`envoy-b`) listens on the next port. */
  readonly port: number;
  readonly authority: () => string | undefined;
  readonly key: () => string;
}

const REQUEST_TIMEOUT_MS = 5_000;
const MAX_CONCURRENT_POLLS = 16;
/** How long a cached status stays valid, for pods that are being changed and for idle pods. */
const CACHE_TTL_MS = { moving: 1_000, resting: 30_000 };

interface CachedStatus {
  readonly atMs: number;
  readonly wasReady: boolean;
  readonly slotStatuses: Readonly<Partial<Record<Slot, SlotStatus>>>;
}

/** Caches the status of each pod's epochd containers, by pod UID. */
export class PodStatusPoller {
  readonly #cache = new Map<string, CachedStatus>();

  constructor(private readonly access: ApiAccess) {}

  /**
   * Refreshes the expired statuses of `pods` and returns a function that looks up a pod's status. Pods for which
   * `isChanging` returns true are polled more often.
   */
  async refreshAndGetStatusLookup(
    pods: readonly V1Pod[],
    isChanging: (pod: V1Pod) => boolean,
  ): Promise<(pod: V1Pod) => CachedStatus["slotStatuses"]> {
    const uids = new Set(pods.map(getUid));
    // A pod that is not in `pods` may belong to another fleet, so evict it only once its status has expired.
    for (const [uid, { atMs }] of this.#cache) {
      if (!uids.has(uid) && Date.now() - atMs >= CACHE_TTL_MS.resting) this.#cache.delete(uid);
    }
    const due = pods.filter((pod) => {
      const cached = this.#cache.get(getUid(pod));
      if (cached === undefined) return true;
      // The pod was unreachable while it started. Poll it again, or a rollout that starts now would skip it.
      if (isReady(pod) && !cached.wasReady) return true;
      return Date.now() - cached.atMs >= (isChanging(pod) ? CACHE_TTL_MS.moving : CACHE_TTL_MS.resting);
    });
    const next = due.values();
    await Promise.all(Array.from({ length: MAX_CONCURRENT_POLLS }, async () => {
      for (const pod of next) this.#cache.set(getUid(pod), await this.#pollPod(pod));
    }));
    return (pod) => {
      const { atMs, slotStatuses } = this.#cache.get(getUid(pod)) ?? { atMs: 0, slotStatuses: {} };
      return addCacheAgeToUptime(slotStatuses, Date.now() - atMs);
    };
  }

  /** Drops the cached status of a pod that the operator has just changed. */
  invalidate(pod: V1Pod): void {
    this.#cache.delete(getUid(pod));
  }

  async #pollPod(pod: V1Pod): Promise<CachedStatus> {
    const slots: readonly Slot[] = hasTwoEnvoyContainers(pod.spec!) ? ["a", "b"] : ["a"];
    const slotStatuses = await Promise.all(
      slots.map(async (slot) => [slot, await this.#pollContainer(pod, slot)] as const),
    );
    return { atMs: Date.now(), wasReady: isReady(pod), slotStatuses: Object.fromEntries(slotStatuses) };
  }

  async #pollContainer({ status }: V1Pod, slot: Slot): Promise<SlotStatus> {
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
      const response = await getFromRemoteSupervisor(address, "/v1/status", REQUEST_TIMEOUT_MS);
      return response.kind === "ok"
        ? parseFirstServiceStatus(response.value)
        : { kind: "silent", problem: sanitiseLine(response.why.toWellFormed()) };
    } catch (error) {
      return { kind: "silent", problem: getErrorMessage(error) };
    }
  }
}

/** Adds the age of a cached status to the uptime of each serving epoch. */
function addCacheAgeToUptime(slotStatuses: CachedStatus["slotStatuses"], ageMs: number): CachedStatus["slotStatuses"] {
  return Object.fromEntries(
    Object.entries(slotStatuses).map(([slot, slotStatus]) => [
      slot,
      slotStatus.kind === "serves" ? { ...slotStatus, liveForMs: slotStatus.liveForMs + ageMs } : slotStatus,
    ]),
  );
}

const getUid = ({ metadata }: V1Pod): string => metadata?.uid ?? "";
