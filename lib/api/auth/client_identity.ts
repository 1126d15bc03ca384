// Owns: who asks the API: the channel, and the key or certificate. Must not: find that out.

import type { ClientCredentials } from "../../adapters/system/client_credentials.ts";
import type { Role } from "../../settings/client_role.ts";

export interface Identity {
  /** For the audit log: `unix socket`, `key ci from 10.0.0.7`, `certificate CN=alice from 10.0.0.7`. Never a secret. */
  readonly who: string;
  /** Undefined: the client is not known. */
  readonly role: Role | undefined;
  /** The same for a client on whichever channel it comes: limits by identity count it. */
  readonly subject: string;
  /** By a unix socket: its process, `uid 1000, gid 1000, pid 4711 (epochd)`; absent where that can't be known. */
  readonly peer?: string;
}

/** 0600 in a directory of 0700: only this user and root can open it. */
export const socketClient: Identity = { who: "unix socket", subject: "unix socket", role: "admin" };

/** The same, with its process where that is known. */
export function socketClientOf(peer: ClientCredentials | undefined): Identity {
  if (peer === undefined) return socketClient;
  const { uid, gid, pid, command } = peer;
  // A process names itself as it likes.
  const name = command === undefined ? "" : ` (${command.replaceAll(/[^\w.:+-]/g, "?")})`;
  return { ...socketClient, peer: `uid ${uid}, gid ${gid}, pid ${pid}${name}` };
}

/** What a connection knows of its client; a key comes with each request. */
export type Identify = (request: Request) => Identity;
