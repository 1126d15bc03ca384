/**
 * Preflight check that a new Envoy will be able to bind the static addresses of its bootstrap. An address must be free,
 * or held by a running Envoy that will hand it over. When the check cannot tell, it passes.
 *
 * @module
 */

import { dirname } from "node:path";
import { type Refusal, refusal } from "../../core/model/refusal.ts";
import { isNotFoundError } from "../../base/errors.ts";
import { formatHostPort } from "../../base/address.ts";
import { hasSetuidOrFileCapabilities } from "../system/file_privileges.ts";
import { attemptBind } from "../system/bind_attempt.ts";
import { EACCES, EADDRINUSE, EADDRNOTAVAIL } from "../system/libc.ts";
import { type BoundSocket, BoundSockets } from "../sockets/bound_sockets.ts";
import { findSocketOwnerPids, type HotRestartSocket } from "../envoy/hot_restart_sockets.ts";
import type { StaticAddress } from "../bootstrap/static_addresses.ts";

/** What `checkAddressesBindable` needs to know about the Envoy binary and the running Envoys. */
export interface AddressCheckOptions {
  /** The Envoy binary. It may have privileges that epochd lacks, such as binding ports below 1024. */
  readonly executable?: string;
  readonly procDir?: string;
  /** Lists the hot restart sockets of the Envoys that run on this base id. */
  readonly sockets: () => Promise<readonly HotRestartSocket[]>;
  /** The known Envoy pids on this base id. They are searched first for the owner of a socket. */
  readonly pids?: () => Iterable<number>;
}

type InetSocket = Extract<StaticAddress["socket"], { kind: "inet" }>;

/**
 * The Envoys that run on this base id. Their addresses are no conflict: in a hot restart they pass on their listen
 * sockets and release the admin address (Envoy 1.38 to 1.40).
 */
interface RunningEnvoys {
  readonly pids: readonly number[];
  /** Whether an Envoy runs on this base id whose process is not visible (another user or PID namespace). */
  readonly hasInvisibleProcess: boolean;
}

/** Returns a refusal for the first address that a new Envoy could not bind, or undefined if none is found. */
export async function checkAddressesBindable(
  addresses: readonly StaticAddress[],
  { sockets, executable, procDir = "/proc", pids = () => [] }: AddressCheckOptions,
): Promise<Refusal | undefined> {
  const readSocketState = () => ({
    family: findRunningEnvoys(sockets, procDir, pids()),
    bound: new BoundSockets(procDir),
  });
  let state: ReturnType<typeof readSocketState> | undefined;
  for (const address of addresses) {
    const obstacle = address.socket.kind === "unix"
      ? findUnixBindObstacle(address.socket.path)
      : findInetBindObstacle(address.socket, executable);
    if (obstacle === undefined) continue;
    state ??= readSocketState();
    if (await confirmBindConflict(address, obstacle, await state.family, state.bound, procDir) === undefined) continue;
    // Check again before refusing: if another supervisor is taking over, the admin address may have moved to the next
    // Envoy between two reads of /proc.
    state = readSocketState();
    const found = await confirmBindConflict(address, obstacle, await state.family, state.bound, procDir);
    if (found !== undefined) return found;
  }
  return undefined;
}

/**
 * A possible obstacle to binding an address. `forbidden` (no permission to bind) does not matter if the new Envoy
 * inherits the socket in a hot restart.
 */
type BindObstacle =
  | { readonly kind: "in_use" }
  | { readonly kind: "impossible"; readonly cause: string }
  | { readonly kind: "forbidden"; readonly cause: string };

function findInetBindObstacle(socket: InetSocket, executable: string | undefined): BindObstacle | undefined {
  const result = attemptBind(socket);
  if (result.kind !== "refused") return undefined;
  if (result.errno === EADDRINUSE) return { kind: "in_use" };
  if (result.errno === EACCES && executable !== undefined && hasSetuidOrFileCapabilities(executable) === false) {
    return { kind: "forbidden", cause: `uid ${Deno.uid()} cannot bind it without CAP_NET_BIND_SERVICE` };
  }
  if (result.errno !== EADDRNOTAVAIL || socket.isAnywhere) return undefined;
  return { kind: "impossible", cause: "this machine does not have the address" };
}

/** Checks the path of a unix socket. An existing file is no obstacle, because Envoy unlinks it (1.38 to 1.40). */
function findUnixBindObstacle(path: string): BindObstacle | undefined {
  if (path.startsWith("@")) return { kind: "in_use" };
  try {
    return Deno.lstatSync(path).isDirectory ? { kind: "impossible", cause: "the path is a directory" } : undefined;
  } catch (error) {
    if (!isNotFoundError(error)) return undefined;
  }
  try {
    Deno.statSync(dirname(path));
    return undefined;
  } catch (error) {
    return isNotFoundError(error) ? { kind: "impossible", cause: `${dirname(path)} does not exist` } : undefined;
  }
}

async function confirmBindConflict(
  { of, socket }: StaticAddress,
  obstacle: BindObstacle,
  envoys: RunningEnvoys,
  boundSockets: BoundSockets,
  procDir: string,
): Promise<Refusal | undefined> {
  if (await isInOtherNetworkNamespace(envoys, procDir)) return undefined;
  const text = socket.kind === "unix"
    ? `unix:${socket.path}`
    : `${socket.protocol} ${formatHostPort(socket.host, socket.port)}`;
  if (obstacle.kind === "impossible") {
    return refusal("address_unavailable", `bind ${text} for ${of}: ${obstacle.cause}`);
  }
  const existing = await boundSockets.findConflicts(socket);
  if (obstacle.kind === "forbidden" && existing.length === 0) {
    return refusal("address_unavailable", `bind ${text} for ${of}: ${obstacle.cause}`);
  }
  const isHeldByEnvoy = async (one: BoundSocket) => {
    const pids = await findSocketOwnerPids([one], procDir, envoys.pids);
    return pids.length === 0 ? envoys.hasInvisibleProcess : pids.some((pid) => envoys.pids.includes(pid));
  };
  for (const one of existing) if (one.isExact && await isHeldByEnvoy(one)) return undefined;
  const others = existing.filter((one) => !mayShareUdpAddress(socket, one));
  // For a unix socket or a UDP port, only the kernel's socket table proves a conflict. For TCP, the failed test bind is
  // proof enough, even if no owner is visible.
  const isTcp = socket.kind === "inet" && socket.protocol === "tcp";
  if (others.length === 0 && (!isTcp || existing.length > 0 || envoys.hasInvisibleProcess)) return undefined;
  const pids = [...new Set((await Promise.all(others.map((one) => findSocketOwnerPids([one], procDir)))).flat())];
  return refusal("address_in_use", `bind ${text} for ${of}: in use by ${describeSocketOwners(pids, others, procDir)}`);
}

/**
 * Whether Envoy might share a UDP address with an existing socket. That requires the same user and SO_REUSEPORT on
 * both; the existing socket's option is not visible, so it is assumed. For TCP, the test bind has already decided.
 */
function mayShareUdpAddress(socket: StaticAddress["socket"], { uid }: BoundSocket): boolean {
  return socket.kind === "inet" && socket.protocol === "udp" && socket.reusePort && uid === Deno.uid();
}

function describeSocketOwners(pids: readonly number[], sockets: readonly BoundSocket[], procDir: string): string {
  if (pids.length > 0) return pids.map((pid) => `process ${pid}${formatProcessName(pid, procDir)}`).join(" and ");
  const uid = sockets.find((one) => one.uid !== undefined)?.uid;
  return `a process that is not visible to epochd${uid === undefined ? "" : ` (uid ${uid})`}`;
}

function formatProcessName(pid: number, procDir: string): string {
  try {
    return ` (${Deno.readTextFileSync(`${procDir}/${pid}/comm`).trim()})`;
  } catch {
    return "";
  }
}

async function findRunningEnvoys(
  listSockets: AddressCheckOptions["sockets"],
  procDir: string,
  likelyPids: Iterable<number>,
): Promise<RunningEnvoys> {
  try {
    const sockets = await listSockets();
    const pids = await findSocketOwnerPids(sockets, procDir, likelyPids);
    // A container may see its own draining epochs, but not the epoch that serves in another.
    for (const socket of sockets) {
      const isVisible = pids.length > 0 && (await findSocketOwnerPids([socket], procDir, pids)).length > 0;
      if (!isVisible) return { pids, hasInvisibleProcess: true };
    }
    return { pids, hasInvisibleProcess: false };
  } catch {
    return { pids: [], hasInvisibleProcess: true };
  }
}

/** Whether a running Envoy is in a different network namespace than epochd, for example because of a wrapper script. */
async function isInOtherNetworkNamespace({ pids }: RunningEnvoys, procDir: string): Promise<boolean> {
  const [own, ...theirs] = await Promise.all(
    ["self", ...pids].map((pid) => Deno.readLink(`${procDir}/${pid}/ns/net`).catch(() => undefined)),
  );
  return theirs.some((one) => one !== undefined && one !== own);
}
