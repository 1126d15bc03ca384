/**
 * Leader election among operator replicas, based on a Kubernetes Lease.
 *
 * @module
 */

import { type V1Lease, V1MicroTime } from "@kubernetes/client-node";
import { LEASE_LABEL } from "../fleet/operator_lease.ts";
import { getStatusCode, ignoreNotFound } from "./kubernetes.ts";

export interface Leases {
  readLease(name: string): Promise<V1Lease>;
  createLease(body: V1Lease): Promise<V1Lease>;
  replaceLease(body: V1Lease): Promise<V1Lease>;
}

/** How long a Lease may go without renewal before another replica takes it. */
export const LEASE_SECONDS = 15;

/**
 * One replica's side of the leader election. It uses only the local clock: a Lease has expired when its resourceVersion
 * has not changed for LEASE_SECONDS since this replica first saw it.
 */
export class LeaderElection {
  #seen = { version: "", atMs: 0 };
  /** When the last successful renewal attempt started. */
  #renewedAtMs = -Infinity;

  constructor(
    private readonly leases: Leases,
    private readonly name: string,
    private readonly identity: string,
    private readonly nowMs: () => number = () => performance.now(),
  ) {}

  /**
   * Whether this replica is the leader. It turns false after two thirds of the lease duration without a renewal, well
   * before another replica can take over.
   */
  get isLeader(): boolean {
    return this.nowMs() - this.#renewedAtMs < LEASE_SECONDS * 1_000 * 2 / 3;
  }

  /**
   * Renews the Lease, or acquires it if it is free or expired.
   *
   * @throws If a request to the API server fails.
   */
  async acquireOrRenew(): Promise<void> {
    const atMs = this.nowMs();
    const lease = await this.#readLease();
    if (lease === undefined) return await this.#writeLease(atMs, (body) => this.leases.createLease(body), undefined);
    const version = lease.metadata?.resourceVersion ?? "";
    // The Lease may have been renewed at any time during the read. So its age counts from the end of the first read of
    // this version to the start of the latest.
    if (version !== this.#seen.version) this.#seen = { version, atMs: this.nowMs() };
    const holder = lease.spec?.holderIdentity ?? "";
    const isFree = holder === "" || holder === this.identity || atMs - this.#seen.atMs > LEASE_SECONDS * 1_000;
    if (isFree) await this.#writeLease(atMs, (body) => this.leases.replaceLease(body), lease);
    else this.#renewedAtMs = -Infinity;
  }

  /** Releases the Lease so that another replica can take it without waiting for it to expire. */
  async release(): Promise<void> {
    if (!this.isLeader) return;
    this.#renewedAtMs = -Infinity;
    const lease = await this.#readLease();
    if (lease?.spec?.holderIdentity !== this.identity) return;
    await this.leases.replaceLease({ ...lease, spec: { ...lease.spec, holderIdentity: "" } });
  }

  async #readLease(): Promise<V1Lease | undefined> {
    return await this.leases.readLease(this.name).catch(ignoreNotFound);
  }

  async #writeLease(atMs: number, write: (body: V1Lease) => Promise<V1Lease>, old: V1Lease | undefined): Promise<void> {
    const now = new V1MicroTime();
    const isOwn = old?.spec?.holderIdentity === this.identity;
    try {
      await write({
        metadata: { name: this.name, ...old?.metadata, labels: { ...old?.metadata?.labels, [LEASE_LABEL]: "true" } },
        spec: {
          holderIdentity: this.identity,
          leaseDurationSeconds: LEASE_SECONDS,
          acquireTime: isOwn ? old!.spec!.acquireTime! : now,
          renewTime: now,
          leaseTransitions: (old?.spec?.leaseTransitions ?? 0) + (isOwn ? 0 : 1),
        },
      });
      this.#renewedAtMs = atMs;
    } catch (error) {
      // A conflict means that another replica wrote the Lease first.
      if (getStatusCode(error) !== 409) throw error;
      this.#renewedAtMs = -Infinity;
    }
  }
}
