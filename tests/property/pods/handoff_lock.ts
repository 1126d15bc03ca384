/**
 * Simulates one supervisor's use of the node's handoff.lock.
 *
 * @module
 */

import type { Node } from "./node.ts";

interface Holder {
  readonly node: Node;
  readonly index: number;
  readonly hasExited: boolean;
}

export class HandoffLock {
  #releases = 0;

  constructor(private readonly holder: Holder) {}

  /** Tries to acquire the lock every 20 ms for up to `waitMs`. Calling `release` cancels a pending attempt. */
  acquire(waitMs: number, onResult: (taken: boolean) => void): void {
    const { node, index } = this.holder;
    const [untilMs, releases] = [node.scheduler.nowMs + waitMs, this.#releases];
    const attemptOnce = () => {
      if (this.holder.hasExited) return;
      if (releases !== this.#releases) return onResult(false);
      if (node.lockedBy === undefined || node.lockedBy === index) {
        node.lockedBy = index;
        return onResult(true);
      }
      if (node.scheduler.nowMs >= untilMs) return onResult(false);
      node.scheduler.schedule(20, attemptOnce);
    };
    node.scheduler.schedule(node.random.between(0, 3), attemptOnce);
  }

  release(): void {
    this.#releases++;
    const { node, index, hasExited } = this.holder;
    if (node.lockedBy === index) node.lockedBy = undefined;
    if (hasExited && node.stopRequestedBy === index) node.stopRequestedBy = undefined;
  }
}
