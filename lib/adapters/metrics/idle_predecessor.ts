import type { Epoch } from "../../core/model/epoch.ts";
import type { Connections } from "../../core/model/event.ts";
import { CONNECTION_STATS_URL, parseStats, sumConnections } from "../envoy/admin.ts";
import type { HttpConnection } from "../http/http_client.ts";
import type { AdminSocketVerifier } from "../sockets/admin_socket_verifier.ts";
import { connectToAdmin, httpGetText } from "./admin_connection.ts";

const IDLE_TIMEOUT_MS = 1_000;

/**
 * Detects that a predecessor has had no client since before its successor started, so that it has no stats left to pass
 * on. A draining Envoy closes an admin connection after one response, so it can be queried only once.
 */
export class IdlePredecessorDetector {
  #watched: { readonly pid: number; readonly connection: HttpConnection; readonly total: number } | undefined;
  /** The pid of the last predecessor that was found to be idle. */
  #idlePid: number | undefined;

  constructor(private readonly holder: AdminSocketVerifier) {}

  /** Records the connection counts of an epoch. Call this before its successor starts. */
  async recordConnectionBaseline({ plan, pid }: Epoch): Promise<void> {
    this.close();
    if (pid === undefined) return;
    const connection = await connectToAdmin(this.holder, plan.admin, pid);
    const { active, total } = await readConnectionCounts(connection);
    if (active === 0) this.#watched = { pid, connection, total };
    else connection.close();
  }

  /**
   * Whether the old Envoy has had no connection since `recordConnectionBaseline`. Call this only after it has stopped
   * accepting, because it can be queried only once.
   */
  async isIdle(pid: number): Promise<boolean> {
    const watched = this.#watched;
    if (watched?.pid === pid) {
      this.#watched = undefined;
      const now = await readConnectionCounts(watched.connection).catch(() => undefined);
      watched.connection.close();
      if (now?.active === 0 && now.total === watched.total) this.#idlePid = pid;
    }
    return this.#idlePid === pid;
  }

  close(): void {
    this.#watched?.connection.close();
    this.#watched = undefined;
  }
}

async function readConnectionCounts(connection: HttpConnection): Promise<Connections> {
  const stats = parseStats(await httpGetText(connection, CONNECTION_STATS_URL, IDLE_TIMEOUT_MS));
  if (stats === undefined) throw new Error("invalid /stats response from Envoy");
  return sumConnections(stats);
}
