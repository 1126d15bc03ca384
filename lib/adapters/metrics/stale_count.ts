/**
 * Corrects Envoy's `server.parent_connections` gauge for connections of an epoch that has already exited.
 *
 * Envoy adds the parent's own `server.parent_connections` to the child's, and a parent stops flushing stats once it has
 * a child (1.38.3 to 1.40.0). The connections that the grandparent held at the parent's last flush therefore stay in
 * the child's gauge for the whole drain. @module
 */

import type { Epoch } from "../../core/model/epoch.ts";
import { buildGaugesUrl, parseStats } from "../envoy/admin.ts";
import type { HttpConnection } from "../http/http_client.ts";
import type { AdminSocketVerifier } from "../sockets/admin_socket_verifier.ts";
import { connectToAdmin, httpGetText } from "./admin_connection.ts";

/**
 * The timeout is generous because there is only one attempt: a draining Envoy closes the connection after one response.
 */
const IDLE_TIMEOUT_MS = 10_000;

interface TrackedEpoch {
  readonly epoch: Epoch;
  readonly connection: Promise<HttpConnection | undefined>;
  count?: Promise<number>;
}

/** Reads how many connections of an exited grandparent a predecessor still reports. */
export class StaleConnectionCounter {
  /** Admin connections to the serving Envoy and to its predecessor. */
  #tracked: readonly TrackedEpoch[] = [];

  constructor(private readonly holder: AdminSocketVerifier) {}

  /**
   * Connects to an epoch as soon as it is LIVE. Later may be too late, since a successor in another pod takes the admin
   * address without notice.
   */
  openAdminConnection(epoch: Epoch): void {
    this.#closeConnectionsExcept(({ number }) => number === epoch.number - 1);
    if (epoch.number === 0) return;
    const connection = connectToAdmin(this.holder, epoch.plan.admin, epoch.pid).catch(() => undefined);
    this.#tracked = [...this.#tracked, { epoch, connection }];
  }

  /**
   * Returns how many connections of an already exited Envoy the draining parent still adds to its child's
   * `server.parent_connections` gauge. Returns 0 if unknown, which can lengthen a drain but never ends it early.
   */
  async countExitedGrandparentConnections(isParent: (epoch: Epoch) => boolean): Promise<number> {
    const parent = this.#tracked.find(({ epoch }) => isParent(epoch));
    return parent === undefined
      ? 0
      : await (parent.count ??= parent.connection.then(readParentConnections).catch(() => 0));
  }

  close(): void {
    this.#closeConnectionsExcept(() => false);
  }

  #closeConnectionsExcept(isKept: (epoch: Epoch) => boolean): void {
    for (const { epoch, connection } of this.#tracked) {
      if (!isKept(epoch)) void connection.then((open) => open?.close());
    }
    this.#tracked = this.#tracked.filter(({ epoch }) => isKept(epoch));
  }
}

async function readParentConnections(connection: HttpConnection | undefined): Promise<number> {
  if (connection === undefined) return 0;
  const text = await httpGetText(connection, buildGaugesUrl("^server\\.parent_connections$"), IDLE_TIMEOUT_MS);
  connection.close();
  return parseStats(text)?.get("server.parent_connections") ?? 0;
}
