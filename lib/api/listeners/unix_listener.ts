import { type ClientCredentials, ClientCredentialsReader } from "../../adapters/system/client_credentials.ts";
import type { SupervisorFact } from "../../observe/log/supervisor_fact.ts";
import type { Connection } from "../../http/connection.ts";
import { ApiSocketSymlink } from "./socket_link.ts";
import { ensurePrivateSocketDirectory, removeStaleSockets } from "./socket_path.ts";
import { checkSocketPath, parseSocketLocation, supervisorSocketPath } from "../../config/api_socket.ts";
import { describeError } from "../../base/errors.ts";
import { type Listening, startAcceptLoop } from "./accept_loop.ts";

const NAME_ATTEMPTS = 10;

/**
 * Listens on a per-process unix socket and makes `path` a symlink to it. Resolves to the problem on failure. Once
 * `takeover` resolves, the symlink is repointed even if another running supervisor owns it.
 */
export async function listenOnSocket(
  path: string,
  log: (fact: SupervisorFact) => void,
  onConnection: (connection: Connection, peer: ClientCredentials | undefined) => void,
  takeover?: Promise<void>,
): Promise<Listening | { readonly problem: string }> {
  const bound = await bindSocketAndSymlink(path, log, takeover);
  if ("problem" in bound) return bound;
  const { listener, socket, link } = bound;
  const peers = new ClientCredentialsReader(listener.addr.transport === "unix" ? listener.addr.path : "");
  const accepting = startAcceptLoop(listener, (connection) => onConnection(connection, peers.readLastAccepted()));
  return {
    close() {
      link.stopPolling();
      accepting.close();
      removeQuietly(socket);
    },
  };
}

type BindResult =
  | { readonly listener: Deno.Listener; readonly socket: string; readonly link: ApiSocketSymlink }
  | { readonly problem: string };

async function bindSocketAndSymlink(
  path: string,
  log: (fact: SupervisorFact) => void,
  takeover: Promise<void> | undefined,
): Promise<BindResult> {
  const location = parseSocketLocation(path);
  const directoryProblem = checkSocketPath(path) ?? ensurePrivateSocketDirectory(location);
  if (directoryProblem !== undefined) return { problem: directoryProblem };
  await removeStaleSockets(location);
  for (let attempt = 0; attempt < NAME_ATTEMPTS; attempt++) {
    const socket = supervisorSocketPath(location, Deno.pid, attempt);
    let listener: Deno.Listener;
    try {
      listener = listenWithOwnerOnlyUmask(socket);
    } catch (error) {
      if (error instanceof Deno.errors.AddrInUse) continue;
      return { problem: `cannot bind ${socket}: ${describeError(error)}` };
    }
    const link = new ApiSocketSymlink({ location, socket, log, takeover });
    const problem = restrictToOwner(socket) ?? await link.claimAndStartPolling();
    if (problem === undefined) return { listener, socket, link };
    listener.close();
    removeQuietly(socket);
    return { problem };
  }
  return { problem: `all ${NAME_ATTEMPTS} socket names for this pid are taken in ${location.directory}` };
}

/** Binds with umask 077. With a umask of 000, any user could connect before the chmod. */
function listenWithOwnerOnlyUmask(path: string): Deno.Listener {
  const before = Deno.umask(0o077);
  try {
    return Deno.listen({ transport: "unix", path });
  } finally {
    Deno.umask(before);
  }
}

function restrictToOwner(socket: string): string | undefined {
  try {
    Deno.chmodSync(socket, 0o600);
    return undefined;
  } catch (error) {
    return `cannot set the mode of ${socket} to 0600: ${describeError(error)}`;
  }
}

function removeQuietly(path: string): void {
  try {
    Deno.removeSync(path);
  } catch { /* Already removed. */ }
}
