import { createApiClient } from "../../api/client/client.ts";
import { parseSocketLocation, supervisorSocketPath } from "../../config/api_socket.ts";
import type { SupervisorStatus } from "../../runtime/control.ts";
import type { Progress } from "./progress.ts";

export type UpgradeResult =
  | { readonly kind: "done" }
  /**
   * The upgrade failed. `isAlive` is true if the new supervisor may still be running, because it took over only some
   * services or is unreachable.
   */
  | { readonly kind: "failed"; readonly detail: string; readonly isAlive: boolean };

export interface FollowUpgradeOptions {
  /**
   * The path of the API socket. It is a symlink, which is repointed from the old supervisor's socket to the new one's.
   */
  readonly socket: string;
  readonly oldPid: number;
  readonly newPid: number;
  readonly progress: Progress | undefined;
  readonly pollIntervalMs?: number;
  /** How long to wait for the new supervisor to report that it is serving, after the old one has handed over. */
  readonly unresponsiveTimeoutMs?: number;
}

/**
 * Follows an epochd upgrade until it succeeds or fails. Polls the old supervisor until it closes its API, which it does
 * when it has handed over, and then the new one.
 */
export async function pollUntilUpgradeEnds(
  { socket, oldPid, newPid, progress, pollIntervalMs = 150, unresponsiveTimeoutMs = 15_000 }: FollowUpgradeOptions,
): Promise<UpgradeResult> {
  const location = parseSocketLocation(socket);
  const sockets = {
    old: [supervisorSocketPath(location, oldPid, 0), socket],
    new: [supervisorSocketPath(location, newPid, 0), socket],
  };
  const report = createTakeoverReporter(progress, newPid);
  let unresponsiveSinceMs: number | undefined;
  for (;;) {
    const old = await querySupervisorStatus(sockets.old, oldPid);
    const upgrade = old?.upgrade?.pid === newPid ? old.upgrade : undefined;
    if (old !== undefined && upgrade?.phase === "failed") {
      const next = await querySupervisorStatus(sockets.new, newPid);
      return { kind: "failed", detail: upgrade.detail ?? "unknown reason", isAlive: next !== undefined };
    }
    if (upgrade !== undefined) report(upgrade.services ?? {}, upgrade.phase === "taken_over");
    if (old === undefined) {
      const next = await querySupervisorStatus(sockets.new, newPid);
      if (next !== undefined) {
        const services = Object.entries(next.services);
        const isServing = services.every(([, { epochs }]) =>
          epochs.some(({ role, liveForMs }) => role === "newest" && liveForMs !== undefined)
        );
        report(Object.fromEntries(services.map(([name, { phase }]) => [name, phase])), isServing);
        if (isServing) {
          progress?.step(`the supervisor with pid ${oldPid} has handed over`, undefined);
          return { kind: "done" };
        }
      }
      unresponsiveSinceMs ??= performance.now();
      if (performance.now() - unresponsiveSinceMs > unresponsiveTimeoutMs) {
        const detail =
          `the old supervisor (pid ${oldPid}) no longer responds, and the new one (pid ${newPid}) has not reported that it is serving`;
        return { kind: "failed", detail, isAlive: true };
      }
    } else unresponsiveSinceMs = undefined;
    await new Promise((resolve) => setTimeout(resolve, pollIntervalMs));
  }
}

/** Returns the status of the supervisor with this pid, trying each socket in turn. Undefined if it responds on none. */
async function querySupervisorStatus(sockets: readonly string[], pid: number): Promise<SupervisorStatus | undefined> {
  for (const socket of sockets) {
    const response = await createApiClient(socket).status();
    if (response.kind === "ok" && response.value.pid === pid) return response.value;
  }
  return undefined;
}

function createTakeoverReporter(progress: Progress | undefined, pid: number) {
  const reported = new Map<string, string>();
  let isDone = false;
  return (services: Readonly<Record<string, string>>, takenOver: boolean) => {
    for (const [name, text] of Object.entries(services)) {
      if (reported.get(name) === text || isDone) continue;
      reported.set(name, text);
      progress?.step(`service ${name} at pid ${pid}: ${text.replaceAll("_", " ")}`, "taking over");
    }
    if (!takenOver || isDone) return;
    isDone = true;
    progress?.step(`every service is LIVE at pid ${pid}`, "handing over");
  };
}
