import { type Refusal, refusal } from "../../core/model/refusal.ts";
import { getErrno } from "../../base/errors.ts";
import { EADDRINUSE, libc, SOCK_DGRAM } from "../system/libc.ts";
import { bindUnixSocket } from "../system/unix_socket_names.ts";
import { ABSTRACT_SOCKET_PATH, getSocketName, SOCKET_INDEXES } from "./epoch_directories.ts";

/**
 * An unused socket with one of Envoy's default abstract names, which all Envoys of this supervisor inherit.
 *
 * Private socket directories would otherwise hide that the base id is in use. With the name held, another epochd
 * refuses to start, and a standalone Envoy exits with EADDRINUSE (docs/design/adr/0020).
 */
export class BaseIdReservation {
  #fd: number | undefined;

  constructor(private readonly baseId: number) {}

  /** Returns the descriptors that a new Envoy must inherit, or a refusal if it is epoch 0 and the base id is in use. */
  acquire(epoch: number): readonly number[] | Refusal {
    for (const index of SOCKET_INDEXES) {
      const name = getSocketName(ABSTRACT_SOCKET_PATH, "child", this.baseId, index);
      try {
        return [this.#fd ??= bindUnixSocket(name, SOCK_DGRAM)];
      } catch (error) {
        if (getErrno(error) !== EADDRINUSE) throw error;
        if (epoch > 0) continue;
        const detail = `another process has bound the abstract socket ${name.slice(1)}`;
        return refusal("base_id_held", `start on base id ${this.baseId}: ${detail}`);
      }
    }
    // Any local user can take these names, which must not block a hot restart.
    return [];
  }

  /** Closes this process's descriptor. The name stays reserved while an Envoy has it. */
  release(): void {
    if (this.#fd !== undefined) libc().close(this.#fd);
    this.#fd = undefined;
  }
}
