/**
 * Sets oom_score_adj, so that the OOM killer picks a process that is not serving traffic. This is best effort: if it
 * fails, the kernel picks the largest process, which may be epochd.
 *
 * @module
 */

/** The maximum oom_score_adj (see proc(5)). Adding it ranks a process above all processes that have epochd's value. */
const MAX_OOM_SCORE_ADJ = 1_000;

/**
 * Makes the OOM killer pick `pid` before epochd and the serving Envoy. Used for preflight checks and for epochs that
 * are not LIVE yet.
 */
export function raiseOomScore(pid: number): void {
  const own = readOwnOomScoreAdj();
  if (own !== undefined) writeOomScoreAdj(pid, Math.min(own + MAX_OOM_SCORE_ADJ, MAX_OOM_SCORE_ADJ));
}

/** Resets the oom_score_adj of `pid` to epochd's own value, once that Envoy is serving. This needs no privileges. */
export function resetOomScore(pid: number): void {
  const own = readOwnOomScoreAdj();
  if (own !== undefined) writeOomScoreAdj(pid, own);
}

function readOwnOomScoreAdj(): number | undefined {
  try {
    return Number(Deno.readTextFileSync("/proc/self/oom_score_adj"));
  } catch {
    return undefined;
  }
}

function writeOomScoreAdj(pid: number, value: number): void {
  try {
    Deno.writeTextFileSync(`/proc/${pid}/oom_score_adj`, String(value), { create: false });
  } catch {
    // The process has exited, or it has file capabilities and this user cannot modify it.
  }
}
