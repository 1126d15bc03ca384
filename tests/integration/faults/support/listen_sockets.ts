/**
 * Observes listen sockets: which ones a process holds, and whether an address refuses connections.
 *
 * @module
 */

import { HttpConnection, HttpFailure, type Target } from "../../../support/traffic/http_client.ts";

/** Returns how many different sockets a process holds that listen on this TCP port or unix path. */
export function countListenSockets(pid: number, listener: Target): number {
  const held = new Set([...Deno.readDirSync(`/proc/${pid}/fd`)].map(({ name }) => readLink(`/proc/${pid}/fd/${name}`)));
  return new Set(listSocketInodes(listener).filter((inode) => held.has(`socket:[${inode}]`))).size;
}

/** Whether a new connection is refused. It is not while any process holds a socket that listens there. */
export async function isRefused(listener: Target): Promise<boolean> {
  try {
    (await HttpConnection.open(listener)).close();
    return false;
  } catch (error) {
    return error instanceof HttpFailure && error.kind === "refused";
  }
}

function listSocketInodes(listener: Target): readonly (string | undefined)[] {
  if ("path" in listener) return readRows("unix", ` ${listener.path}`).map((row) => row[6]);
  const port = `:${listener.port.toString(16).toUpperCase().padStart(4, "0")}`;
  // State 0A is LISTEN.
  return readRows(listener.hostname?.includes(":") ? "tcp6" : "tcp", ":0000 0A ")
    .filter((row) => row[1]?.endsWith(port)).map((row) => row[9]);
}

function readRows(table: string, containing: string): readonly (readonly string[])[] {
  const lines = Deno.readTextFileSync(`/proc/net/${table}`).split("\n");
  return lines.filter((line) => line.includes(containing)).map((line) => line.trim().split(/ +/));
}

function readLink(path: string): string | undefined {
  try {
    return Deno.readLinkSync(path);
  } catch {
    return undefined;
  }
}
