/**
 * Detects stalls of this process, such as from CPU starvation, by measuring the gaps between timer ticks.
 *
 * @module
 */

const EVERY_MS = 50;
/** How long a stall is remembered. Failures caused by a stall are reported within this time. */
const RECENT_MS = 500;

export interface StallMonitor extends Disposable {
  /** Returns the duration of this process's longest event loop stall that ended in the last 500 ms. */
  recentMs(): number;
  longestMs(): number;
}

export function monitorEventLoopStalls(now: () => number = () => performance.now()): StallMonitor {
  let lastMs = now();
  let [longestMs, recentMs, recentAtMs] = [0, 0, -Infinity];
  const tick = () => {
    const nowMs = now();
    const gapMs = nowMs - lastMs;
    lastMs = nowMs;
    if (gapMs > longestMs) longestMs = gapMs;
    if (gapMs >= recentMs || nowMs - recentAtMs > RECENT_MS) [recentMs, recentAtMs] = [gapMs, nowMs];
  };
  const timer = setInterval(tick, EVERY_MS);
  return {
    recentMs() {
      tick();
      return recentMs;
    },
    longestMs: () => longestMs,
    [Symbol.dispose]: () => clearInterval(timer),
  };
}
