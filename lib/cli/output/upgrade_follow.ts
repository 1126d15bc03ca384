import { connectTo } from "../../api/client/client.ts";
import { ownSocket, socketPlace } from "../../config/api_socket.ts";
import type { SupervisorStatus } from "../../runtime/control.ts";
import type { Progress } from "./progress.ts";

export type End =
  | { readonly kind: "done" }
  /** `isAlive` is true if the new supervisor may still be running, with some of the services or unreachable. */
  | { readonly kind: "failed"; readonly detail: string; readonly isAlive: boolean };

export interface Following {
  /** The API socket's symlink, which moves from the old supervisor to the new one. */
  readonly socket: string;
  readonly oldPid: number;
  readonly newPid: number;
  readonly progress: Progress | undefined;
  readonly lookMs?: number;
  /** How long to wait for the new supervisor to report that it is serving, after the old one has exited. */
  readonly silenceMs?: number;
}

/** Follows an epochd upgrade until it succeeds or fails. Polls the old supervisor while it runs, then the new one. */
export async function followUpgrade(
  { socket, oldPid, newPid, progress, lookMs = 150, silenceMs = 15_000 }: Following,
): Promise<End> {
  const place = socketPlace(socket);
  const sockets = { old: [ownSocket(place, oldPid, 0), socket], new: [ownSocket(place, newPid, 0), socket] };
  const tell = teller(progress, newPid);
  let silentSinceMs: number | undefined;
  for (;;) {
    const old = await statusAt(sockets.old, oldPid);
    const upgrade = old?.upgrade?.pid === newPid ? old.upgrade : undefined;
    if (old !== undefined && upgrade?.phase === "failed") {
      const next = await statusAt(sockets.new, newPid);
      return { kind: "failed", detail: upgrade.detail ?? "unknown reason", isAlive: next !== undefined };
    }
    if (upgrade !== undefined) tell(upgrade.services ?? {}, upgrade.phase === "taken_over");
    if (old === undefined) {
      const next = await statusAt(sockets.new, newPid);
      if (next !== undefined) {
        const services = Object.entries(next.services);
        const isServing = services.every(([, { epochs }]) =>
          epochs.some(({ role, liveForMs }) => role === "newest" && liveForMs !== undefined)
        );
        tell(Object.fromEntries(services.map(([name, { phase }]) => [name, phase])), isServing);
        if (isServing) {
          progress?.step(`the supervisor with pid ${oldPid} has exited`, undefined);
          return { kind: "done" };
        }
      }
      silentSinceMs ??= performance.now();
      if (performance.now() - silentSinceMs > silenceMs) {
        const detail =
          `the old supervisor (pid ${oldPid}) has exited, and the new one (pid ${newPid}) has not reported that it is serving`;
        return { kind: "failed", detail, isAlive: true };
      }
    } else silentSinceMs = undefined;
    await new Promise((resolve) => setTimeout(resolve, lookMs));
  }
}

/** Returns the status of the supervisor with this pid, trying each socket in turn. Undefined if it responds on none. */
async function statusAt(sockets: readonly string[], pid: number): Promise<SupervisorStatus | undefined> {
  for (const socket of sockets) {
    const answer = await connectTo(socket).status();
    if (answer.kind === "ok" && answer.value.pid === pid) return answer.value;
  }
  return undefined;
}

function teller(progress: Progress | undefined, pid: number) {
  const told = new Map<string, string>();
  let isTold = false;
  return (services: Readonly<Record<string, string>>, takenOver: boolean) => {
    for (const [name, text] of Object.entries(services)) {
      if (told.get(name) === text || isTold) continue;
      told.set(name, text);
      progress?.step(`service ${name} at pid ${pid}: ${text.replaceAll("_", " ")}`, "taking over");
    }
    if (!takenOver || isTold) return;
    isTold = true;
    progress?.step(`every service is LIVE at pid ${pid}`, "draining the old epochs");
  };
}
