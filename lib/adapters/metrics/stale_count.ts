/**
 * Corrects Envoy's `server.parent_connections` gauge for connections of an epoch that has already exited.
 *
 * Envoy adds the parent's own `server.parent_connections` to the child's, and a parent stops flushing stats once it has
 * a child (1.38.3 to 1.40.0). The connections that the grandparent held at the parent's last flush therefore stay in
 * the child's gauge for the whole drain. @module
 */

import type { Epoch } from "../../core/model/epoch.ts";
import { gaugesTarget, parseStats } from "../envoy/admin.ts";
import type { HttpConnection } from "../http/http_client.ts";
import type { AdminHolder } from "../sockets/admin_holder.ts";
import { getText, openAdmin } from "./own_admin.ts";

/**
 * The timeout is generous because there is only one attempt: a draining Envoy closes the connection after one response.
 */
const SILENCE_MS = 10_000;

interface Followed {
  readonly epoch: Epoch;
  readonly connection: Promise<HttpConnection | undefined>;
  count?: Promise<number>;
}

/** Reads how many connections of an exited grandparent a predecessor still reports. */
export class StaleCount {
  /** The serving epoch and its predecessor. */
  #followed: readonly Followed[] = [];

  constructor(private readonly holder: AdminHolder) {}

  /**
   * Connects to an epoch as soon as it is LIVE. Later may be too late, since a successor in another pod takes the admin
   * address without notice.
   */
  follow(epoch: Epoch): void {
    this.#keep(({ number }) => number === epoch.number - 1);
    if (epoch.number === 0) return;
    const connection = openAdmin(this.holder, epoch.plan.admin, epoch.pid).catch(() => undefined);
    this.#followed = [...this.#followed, { epoch, connection }];
  }

  /**
   * Returns how many stale connections the predecessor adds to its successor's gauge. Returns 0 if unknown, which can
   * lengthen a drain but never ends it early.
   */
  async of(isParent: (epoch: Epoch) => boolean): Promise<number> {
    const parent = this.#followed.find(({ epoch }) => isParent(epoch));
    return parent === undefined ? 0 : await (parent.count ??= parent.connection.then(ask).catch(() => 0));
  }

  close(): void {
    this.#keep(() => false);
  }

  #keep(isKept: (epoch: Epoch) => boolean): void {
    for (const { epoch, connection } of this.#followed) {
      if (!isKept(epoch)) void connection.then((open) => open?.close());
    }
    this.#followed = this.#followed.filter(({ epoch }) => isKept(epoch));
  }
}

async function ask(connection: HttpConnection | undefined): Promise<number> {
  if (connection === undefined) return 0;
  const text = await getText(connection, gaugesTarget("^server\\.parent_connections$"), SILENCE_MS);
  connection.close();
  return parseStats(text)?.get("server.parent_connections") ?? 0;
}
