/**
 * Simulates one supervisor's use of the node's handoff.lock.
 *
 * @module
 */

import type { Node } from "./node.ts";

interface Holder {
  readonly node: Node;
  readonly index: number;
  readonly isOver: boolean;
}

export class HandoffLock {
  #releases = 0;

  constructor(private readonly holder: Holder) {}

  /** Tries to acquire the lock every 20 ms for up to `waitMs`. Calling `release` cancels a pending attempt. */
  take(waitMs: number, answer: (taken: boolean) => void): void {
    const { node, index } = this.holder;
    const [untilMs, releases] = [node.agenda.nowMs + waitMs, this.#releases];
    const attemptOnce = () => {
      if (this.holder.isOver) return;
      if (releases !== this.#releases) return answer(false);
      if (node.lockedBy === undefined || node.lockedBy === index) {
        node.lockedBy = index;
        return answer(true);
      }
      if (node.agenda.nowMs >= untilMs) return answer(false);
      node.agenda.at(20, attemptOnce);
    };
    node.agenda.at(node.random.between(0, 3), attemptOnce);
  }

  release(): void {
    this.#releases++;
    const { node, index, isOver } = this.holder;
    if (node.lockedBy === index) node.lockedBy = undefined;
    if (isOver && node.askedBy === index) node.askedBy = undefined;
  }
}
