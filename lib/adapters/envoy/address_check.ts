// Owns: whether the next epoch could bind the static addresses of its bootstrap: those that the serving Envoy does not hand over must be
// free. Must not: listen, or refuse where it can't be known: Envoy is the judge then.

import { dirname } from "node:path";
import { type Refusal, refusal } from "../../core/model/refusal.ts";
import { isMissing } from "../../base/errors.ts";
import { hostPort } from "../../base/address.ts";
import { addsRights } from "../system/file_rights.ts";
import { attemptBind } from "../system/bind_attempt.ts";
import { EACCES, EADDRINUSE, EADDRNOTAVAIL } from "../system/libc.ts";
import { type BoundSocket, BoundSockets } from "../sockets/bound_sockets.ts";
import { holders, type HotRestartSocket } from "./hot_restart_sockets.ts";
import type { StaticAddress } from "../bootstrap/static_addresses.ts";

export interface AddressCheckOptions {
  /** Envoy's: it may be allowed what this process is not. */
  readonly executable?: string;
  readonly procDir?: string;
  /** Hot restart sockets of the Envoys that live on the base id. */
  readonly sockets: () => Promise<readonly HotRestartSocket[]>;
  /** Envoys of this base id that are known; asked first who holds a socket. */
  readonly pids?: () => Iterable<number>;
}

type Inet = Extract<StaticAddress["socket"], { kind: "inet" }>;

/** The Envoys that live on the base id: what they bind at the same address is handed over (1.38 to 1.40), admin's is given up. */
interface Family {
  readonly pids: readonly number[];
  /** One lives here and is not seen: another user's, or in another PID namespace. */
  readonly hasUnseen: boolean;
}

export async function checkAddresses(
  addresses: readonly StaticAddress[],
  { sockets, executable, procDir = "/proc", pids = () => [] }: AddressCheckOptions,
): Promise<Refusal | undefined> {
  const look = () => ({ family: familyOf(sockets, procDir, pids()), bound: new BoundSockets(procDir) });
  let seen: ReturnType<typeof look> | undefined;
  for (const address of addresses) {
    const doubt = address.socket.kind === "unix"
      ? pathDoubt(address.socket.path)
      : bindDoubt(address.socket, executable);
    if (doubt === undefined) continue;
    seen ??= look();
    if (await judge(address, doubt, await seen.family, seen.bound, procDir) === undefined) continue;
    // The admin may have gone from one Envoy to the next between two looks, as another supervisor takes over.
    seen = look();
    const found = await judge(address, doubt, await seen.family, seen.bound, procDir);
    if (found !== undefined) return found;
  }
  return undefined;
}

/** `forbidden`: to an Envoy that does not get the socket handed over. */
type Doubt =
  | { readonly kind: "in_use" }
  | { readonly kind: "impossible"; readonly why: string }
  | { readonly kind: "forbidden"; readonly why: string };

function bindDoubt(socket: Inet, executable: string | undefined): Doubt | undefined {
  const answer = attemptBind(socket);
  if (answer.kind !== "refused") return undefined;
  if (answer.errno === EADDRINUSE) return { kind: "in_use" };
  if (answer.errno === EACCES && executable !== undefined && addsRights(executable) === false) {
    return { kind: "forbidden", why: `uid ${Deno.uid()} may not bind it without CAP_NET_BIND_SERVICE` };
  }
  if (answer.errno !== EADDRNOTAVAIL || socket.isAnywhere) return undefined;
  return { kind: "impossible", why: "this machine does not have the address" };
}

/** Envoy removes a socket that lies there and binds its own (1.38 to 1.40), so a process that listens at that path would lose it. */
function pathDoubt(path: string): Doubt | undefined {
  if (path.startsWith("@")) return { kind: "in_use" };
  try {
    const { isDirectory, isSocket } = Deno.lstatSync(path);
    if (isDirectory) return { kind: "impossible", why: "a directory is there" };
    return isSocket ? { kind: "in_use" } : undefined;
  } catch (error) {
    if (!isMissing(error)) return undefined;
  }
  try {
    Deno.statSync(dirname(path));
    return undefined;
  } catch (error) {
    return isMissing(error) ? { kind: "impossible", why: `${dirname(path)} does not exist` } : undefined;
  }
}

async function judge(
  { of, socket }: StaticAddress,
  doubt: Doubt,
  family: Family,
  bound: BoundSockets,
  procDir: string,
): Promise<Refusal | undefined> {
  if (await isElsewhere(family, procDir)) return undefined;
  const text = socket.kind === "unix"
    ? `unix:${socket.path}`
    : `${socket.protocol} ${hostPort(socket.host, socket.port)}`;
  if (doubt.kind === "impossible") return refusal("address_unavailable", `bind ${text} for ${of}: ${doubt.why}`);
  const there = await bound.at(socket);
  if (doubt.kind === "forbidden" && there.length === 0) {
    return refusal("address_unavailable", `bind ${text} for ${of}: ${doubt.why}`);
  }
  const isOurs = async (one: BoundSocket) => {
    const pids = await holders([one], procDir, family.pids);
    return pids.length === 0 ? family.hasUnseen : pids.some((pid) => family.pids.includes(pid));
  };
  for (const one of there) if (one.isExact && await isOurs(one)) return undefined;
  const others = there.filter((one) => !mayShare(socket, one));
  // Of a path or a UDP port the table alone tells; a TCP port that can't be bound is taken, by any process.
  const isTcp = socket.kind === "inet" && socket.protocol === "tcp";
  if (others.length === 0 && (!isTcp || there.length > 0 || family.hasUnseen)) return undefined;
  const pids = [...new Set((await Promise.all(others.map((one) => holders([one], procDir)))).flat())];
  return refusal("address_in_use", `bind ${text} for ${of}: in use by ${who(pids, others, procDir)}`);
}

/** Sockets of one user share a UDP address where each has SO_REUSEPORT, which can't be seen. For TCP the kernel was asked. */
function mayShare(socket: StaticAddress["socket"], { uid }: BoundSocket): boolean {
  return socket.kind === "inet" && socket.protocol === "udp" && socket.reusePort && uid === Deno.uid();
}

function who(pids: readonly number[], sockets: readonly BoundSocket[], procDir: string): string {
  if (pids.length > 0) return pids.map((pid) => `process ${pid}${nameOf(pid, procDir)}`).join(" and ");
  const uid = sockets.find((one) => one.uid !== undefined)?.uid;
  return `a process that can't be seen from here${uid === undefined ? "" : ` (uid ${uid})`}`;
}

function nameOf(pid: number, procDir: string): string {
  try {
    return ` (${Deno.readTextFileSync(`${procDir}/${pid}/comm`).trim()})`;
  } catch {
    return "";
  }
}

async function familyOf(
  read: AddressCheckOptions["sockets"],
  procDir: string,
  likely: Iterable<number>,
): Promise<Family> {
  try {
    const sockets = await read();
    const pids = await holders(sockets, procDir, likely);
    return { pids, hasUnseen: sockets.length > 0 && pids.length === 0 };
  } catch {
    return { pids: [], hasUnseen: true };
  }
}

/** A wrapper may have put Envoy into another network namespace, where other addresses are taken. */
async function isElsewhere({ pids }: Family, procDir: string): Promise<boolean> {
  const [own, ...theirs] = await Promise.all(
    ["self", ...pids].map((pid) => Deno.readLink(`${procDir}/${pid}/ns/net`).catch(() => undefined)),
  );
  return theirs.some((one) => one !== undefined && one !== own);
}
