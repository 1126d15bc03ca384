/**
 * Paths of the API's unix socket. Each supervisor binds a socket named after its pid, and clients connect through a
 * symlink to it. Every command loads this module, so it must not import a library.
 *
 * @module
 */

export const defaultApiSocket = "/run/epochd/api.sock";

/** Maximum length of a unix socket path: `sun_path` has 108 bytes, including the terminating NUL. */
const MAX_SOCKET_PATH_BYTES = 107;
const encoder = new TextEncoder();

export interface SocketLocation {
  readonly directory: string;
  /** The symlink that clients connect to, such as `/run/epochd/api.sock`. */
  readonly link: string;
  /** The symlink's name without `.sock`. The supervisors' sockets are named `STEM-PID.sock`. */
  readonly stem: string;
}

/** Splits the API socket's symlink path into the parts from which the supervisors' socket paths are built. */
export function parseSocketLocation(link: string): SocketLocation {
  const slash = link.lastIndexOf("/");
  const directory = slash < 0 ? "." : slash === 0 ? "/" : link.slice(0, slash);
  return { directory, link, stem: link.slice(slash + 1).replace(/\.sock$/, "") };
}

/**
 * Returns the path of the socket that the supervisor with this pid binds. `attempt` counts from 0 and adds a suffix,
 * because two pods that share the directory can have the same pid.
 */
export function supervisorSocketPath(location: SocketLocation, pid: number, attempt: number): string {
  return `${location.directory}/${location.stem}-${pid}${attempt === 0 ? "" : `-${attempt}`}.sock`;
}

/** Returns the pid in a supervisor's socket path, or undefined if the path does not follow epochd's naming scheme. */
export function parseSocketPid(location: SocketLocation, socket: string): number | undefined {
  const prefix = `${location.directory}/${location.stem}-`;
  const pid = socket.startsWith(prefix)
    ? /^(\d{1,10})(?:-\d)?\.sock$/.exec(socket.slice(prefix.length))?.[1]
    : undefined;
  return pid === undefined ? undefined : Number(pid);
}

/** Returns why `link` cannot be the API socket's path, or undefined if it can. Does not access the file system. */
export function checkSocketPath(link: string): string | undefined {
  const location = parseSocketLocation(link);
  if (location.stem === "") return "expected the path of a socket, not a directory";
  const longest = supervisorSocketPath(location, 4_194_304, 9);
  const over = encoder.encode(longest).length - MAX_SOCKET_PATH_BYTES;
  return over <= 0
    ? undefined
    : `too long for a unix socket by ${over} bytes once the pid is added: expected a shorter directory`;
}
