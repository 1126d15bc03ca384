import type { ClientCredentials } from "../../adapters/system/client_credentials.ts";
import type { Role } from "../../settings/client_role.ts";

/** Identifies an API client by its transport and its key or certificate. */
export interface Identity {
  /**
   * The client's name in the audit log, which never includes a secret: `unix socket`, `key ci from 10.0.0.7`,
   * `certificate CN=alice from 10.0.0.7`.
   */
  readonly who: string;
  /** Undefined if the client is not authenticated. */
  readonly role: Role | undefined;
  /** The client's name without its address. Per-client limits are keyed by it. */
  readonly subject: string;
  /** The client's process, for unix socket connections where it is known: `uid 1000, gid 1000, pid 4711 (epochd)`. */
  readonly peer?: string;
}

/**
 * Unix socket clients are admins. The socket has mode 0600 in a 0700 directory, so only this user and root can connect.
 */
export const socketClient: Identity = { who: "unix socket", subject: "unix socket", role: "admin" };

/** Returns the identity of a unix socket client, including its process credentials if they are known. */
export function identifySocketClient(peer: ClientCredentials | undefined): Identity {
  if (peer === undefined) return socketClient;
  const { uid, gid, pid, command } = peer;
  // Sanitise the command name, which the client process controls.
  const name = command === undefined ? "" : ` (${command.replaceAll(/[^\w.:+-]/g, "?")})`;
  return { ...socketClient, peer: `uid ${uid}, gid ${gid}, pid ${pid}${name}` };
}

/** Identifies the client of one connection. Takes the request because each request carries its own API key. */
export type Identify = (request: Request) => Identity;
