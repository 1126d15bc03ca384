/**
 * Observes hot restarts through /proc and Envoy's admin interface, so that all supervisors are measured the same way.
 *
 * @module
 */
import { serverInfo } from "../../tests/support/envoy/admin.ts";
import { argvOf, isAlive, processesWithArgument } from "../../tests/support/system/procfs.ts";
import type { RestartRecord } from "./results/envoy_limitations.ts";
import { now } from "./request_loop.ts";

const POLL_MS = 25;
const LIVE_TIMEOUT_MS = 30_000;
/** How long after parent-shutdown-time to keep waiting for the parent Envoy to exit. */
const EXIT_TIMEOUT_MS = 15_000;
const ADMIN_TIMEOUT_MS = 1_000;

/**
 * Returns the pids of running Envoys with this base id, excluding config validators and supervisors with the same flag.
 */
export function findEnvoyPids(baseId: number): number[] {
  return processesWithArgument("--base-id", String(baseId)).filter((pid) => {
    const argv = argvOf(pid);
    return argv.includes("--restart-epoch") && !argv.includes("--mode");
  });
}

export interface EnvoyTarget {
  readonly baseId: number;
  readonly adminPort: number;
}

/** Waits until an Envoy is LIVE and returns its version. */
export async function waitForLiveEnvoyAndGetVersion(
  target: EnvoyTarget,
  signal: AbortSignal,
  exitReason: () => string | undefined,
): Promise<string> {
  const deadlineMs = now() + LIVE_TIMEOUT_MS;
  while (now() < deadlineMs) {
    signal.throwIfAborted();
    const reason = exitReason();
    if (reason !== undefined) throw new Error(`the supervisor exited before its Envoy was LIVE: ${reason}`);
    const live = await queryLiveness(target, findEnvoyPids(target.baseId));
    if (live.kind === "live") return live.version;
    await sleepOnePollInterval();
  }
  throw new Error(
    `no Envoy with base id ${target.baseId} became LIVE within ${LIVE_TIMEOUT_MS} ms: ${
      exitReason() ?? "the supervisor is still running"
    }`,
  );
}

/** Calls `trigger`, then records when the new Envoy becomes LIVE and when all previous Envoys have exited. */
export async function triggerAndObserveRestart(
  target: EnvoyTarget & { readonly parentShutdownTimeMs: number },
  restartNumber: number,
  oldEnvoyVersion: string,
  trigger: () => unknown,
  signal: AbortSignal,
  exitReason: () => string | undefined,
): Promise<RestartRecord> {
  const old = findEnvoyPids(target.baseId);
  const triggeredAtMs = now();
  await trigger();
  const seen = { number: restartNumber, triggeredAtMs, from: oldEnvoyVersion };
  let goneAtMs: number | undefined;
  let live: Liveness = { kind: "unknown" };
  let notLiveAtMs = triggeredAtMs;
  const checkOldExited = () => {
    if (goneAtMs === undefined && !old.some(isAlive)) goneAtMs = now();
  };
  while (live.kind !== "live") {
    signal.throwIfAborted();
    const isAllDead = exitReason() !== undefined && findEnvoyPids(target.baseId).length === 0;
    if (isAllDead || now() - triggeredAtMs > LIVE_TIMEOUT_MS) {
      return { ...seen, kind: "failed", goneAtMs };
    }
    checkOldExited();
    const polledAtMs = now();
    live = await queryLiveness(target, findEnvoyPids(target.baseId).filter((pid) => !old.includes(pid)));
    if (live.kind === "not_live") notLiveAtMs = polledAtMs;
    if (live.kind !== "live") await sleepOnePollInterval();
  }
  const liveAtMs = now();
  const wasGone = goneAtMs !== undefined;
  while (goneAtMs === undefined && now() - liveAtMs < target.parentShutdownTimeMs + EXIT_TIMEOUT_MS) {
    signal.throwIfAborted();
    await sleepOnePollInterval();
    checkOldExited();
  }
  const kind = wasGone ? "replaced" : "handoff";
  return { ...seen, kind, liveAtMs, notLiveAtMs, to: live.version, goneAtMs };
}

type Liveness = { readonly kind: "live"; readonly version: string } | { readonly kind: "not_live" | "unknown" };

/** Queries the admin on a new connection. A LIVE response counts only if it comes from one of `pids`. */
async function queryLiveness({ adminPort }: EnvoyTarget, pids: readonly number[]): Promise<Liveness> {
  if (pids.length === 0) return { kind: "not_live" };
  const epochs = pids.map((pid) => {
    const argv = argvOf(pid);
    return Number(argv[argv.indexOf("--restart-epoch") + 1]);
  });
  try {
    const { state, epoch, version } = await serverInfo({ port: adminPort }, ADMIN_TIMEOUT_MS);
    return state === "LIVE" && epochs.includes(epoch) ? { kind: "live", version } : { kind: "not_live" };
  } catch {
    // Under other supervisors, the admin interface is briefly down during a handoff.
    return { kind: "unknown" };
  }
}

function sleepOnePollInterval(): Promise<void> {
  return new Promise((resolve) => setTimeout(resolve, POLL_MS));
}
