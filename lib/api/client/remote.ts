// Owns: reading from a supervisor of another machine, over TLS, with a key or a client certificate. Must not: change anything there.

import { readLimited } from "../../base/limited_read.ts";
import { messageOf } from "../../base/errors.ts";
import { askOver, close } from "./exchange.ts";

export interface RemoteAddress {
  readonly host: string;
  readonly port: number;
  /** What its certificate is for: pods have one for all. */
  readonly serverName: string;
  /** PEM; absent: what this machine trusts. */
  readonly authority?: string | undefined;
  readonly key?: string;
  /** PEM, both. Only where `serverName` is the host. */
  readonly certificate?: { readonly cert: string; readonly key: string };
}

export type RemoteAnswer = { readonly kind: "ok"; readonly value: unknown } | {
  readonly kind: "absent";
  readonly why: string;
};

/** Enough for the status of several hundred services. Parsed JSON can take 30 times as much memory as its text. */
const MAX_BODY_BYTES = 1_048_576;

/** `boundMs` holds for all of it, the body included: a node that loses its power closes no connection. Never rejects. */
export async function readRemote(address: RemoteAddress, target: string, boundMs: number): Promise<RemoteAnswer> {
  const name = `${address.host}:${address.port}`;
  const { promise: over, resolve: end } = Promise.withResolvers<RemoteAnswer>();
  const timer = setTimeout(() => end(absent(`${name} has not answered within ${boundMs / 1_000} s`)), boundMs);
  read(address, name, target, over).then(end, (error) => end(absent(`${name} can't be asked: ${messageOf(error)}`)));
  return await over.finally(() => clearTimeout(timer));
}

/** The connection ends with `over`. */
async function read(
  address: RemoteAddress,
  name: string,
  target: string,
  over: Promise<unknown>,
): Promise<RemoteAnswer> {
  const connection = await connect(address);
  void over.then(() => close(connection));
  await connection.handshake();
  const headers: Record<string, string> = address.key === undefined ? {} : { authorization: `Bearer ${address.key}` };
  const incoming = await askOver(connection, name, { method: "GET", target, headers });
  if ("why" in incoming) return absent(incoming.why);
  const text = await readLimited(incoming.pieces, MAX_BODY_BYTES);
  if (incoming.status !== 200) return absent(`${name} answers ${incoming.status}: ${detailOf(text)}`);
  return { kind: "ok", value: JSON.parse(text) };
}

function absent(why: string): RemoteAnswer {
  return { kind: "absent", why };
}

async function connect({ host, port, serverName, authority, certificate }: RemoteAddress): Promise<Deno.TlsConn> {
  const trust = authority === undefined ? {} : { caCerts: [authority] };
  // `startTls` takes no certificate of a client (2.9.8).
  if (certificate !== undefined) return await Deno.connectTls({ hostname: host, port, ...trust, ...certificate });
  const plain = await Deno.connect({ hostname: host, port });
  try {
    // `close` does not end a handshake that waits (2.9.8): the kernel has to find out that the node is gone.
    plain.setKeepAlive(true);
    return await Deno.startTls(plain, { hostname: serverName, ...trust });
  } catch (error) {
    close(plain);
    throw error;
  }
}

function detailOf(text: string): string {
  try {
    return String(JSON.parse(text).detail).slice(0, 200);
  } catch {
    return text.slice(0, 200);
  }
}
