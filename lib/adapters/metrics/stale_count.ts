// Owns: the part of `server.parent_connections` that belongs to an epoch that has ended. Must not: ask an Envoy before its successor is LIVE, or twice.
//
// Envoy adds the parent's own `server.parent_connections` to the child's, and a parent flushes no statistics once it has a child (1.38.3 to 1.40.0).
// So the connections that the grandparent held at the parent's last flush stay in the child's number for the whole drain.

import type { Epoch } from "../../core/model/epoch.ts";
import { gaugesTarget, parseStats } from "../envoy/admin.ts";
import type { HttpConnection } from "../http/http_client.ts";
import type { AdminHolder } from "../sockets/admin_holder.ts";
import { getText, openAdmin } from "./own_admin.ts";

/** Long, because there is one try: a draining Envoy closes the connection after its first answer. */
const SILENCE_MS = 10_000;

interface Followed {
  readonly epoch: Epoch;
  readonly connection: Promise<HttpConnection | undefined>;
  count?: Promise<number>;
}

export class StaleCount {
  /** The newest epoch and its parent. */
  #followed: readonly Followed[] = [];

  constructor(private readonly holder: AdminHolder) {}

  /** Connects at LIVE: a successor takes the admin's address, and a successor in another pod comes without notice. */
  follow(epoch: Epoch): void {
    this.#keep(({ number }) => number === epoch.number - 1);
    if (epoch.number === 0) return;
    const connection = openAdmin(this.holder, epoch.plan.admin, epoch.pid).catch(() => undefined);
    this.#followed = [...this.#followed, { epoch, connection }];
  }

  /** What this parent adds to the number of its child. 0 where it is not known: a drain then lasts longer, and never ends early. */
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
