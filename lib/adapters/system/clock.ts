import type { Clock } from "../../runtime/service/ports.ts";

/** The longest delay that setTimeout supports (a signed 32-bit integer). With a longer one it fires immediately. */
const MAX_TIMEOUT_MS = 2_147_483_647;

/** The real clock, with timers that support arbitrarily long delays. */
export class SystemClock implements Clock {
  /** Returns monotonic milliseconds since this process started. Changes to the wall clock do not affect it. */
  nowMs(): number {
    return performance.now();
  }

  wallMs(): number {
    return Date.now();
  }

  after(afterMs: number, fire: () => void): () => void {
    const dueMs = this.nowMs() + afterMs;
    let timer: ReturnType<typeof setTimeout>;
    const wait = () => {
      const leftMs = dueMs - this.nowMs();
      timer = leftMs > MAX_TIMEOUT_MS ? setTimeout(wait, MAX_TIMEOUT_MS) : setTimeout(fire, Math.max(0, leftMs));
    };
    wait();
    return () => clearTimeout(timer);
  }
}
