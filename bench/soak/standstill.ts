/**
 * Detects stalls of this process, such as from CPU starvation, by measuring the gaps between timer ticks.
 *
 * @module
 */

const EVERY_MS = 50;
/** How long a stall is remembered. Failures caused by a stall are reported within this time. */
const RECENT_MS = 500;

export interface Standstills extends Disposable {
  /** Returns the duration of the longest stall that ended in the last 500 ms. */
  recentMs(): number;
  longestMs(): number;
}

export function watchStandstills(now: () => number = () => performance.now()): Standstills {
  let lastMs = now();
  let [longestMs, recentMs, recentAtMs] = [0, 0, -Infinity];
  const look = () => {
    const nowMs = now();
    const stoodMs = nowMs - lastMs;
    lastMs = nowMs;
    if (stoodMs > longestMs) longestMs = stoodMs;
    if (stoodMs >= recentMs || nowMs - recentAtMs > RECENT_MS) [recentMs, recentAtMs] = [stoodMs, nowMs];
  };
  const timer = setInterval(look, EVERY_MS);
  return {
    recentMs() {
      look();
      return recentMs;
    },
    longestMs: () => longestMs,
    [Symbol.dispose]: () => clearInterval(timer),
  };
}
