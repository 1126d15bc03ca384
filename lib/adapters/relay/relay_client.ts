/**
 * Sends requests and signals to an Envoy through its relay, and supplies the statistics that it asks its parent for.
 *
 * @module
 */

import { Buffer } from "node:buffer";
import { constants } from "node:os";
import { join } from "node:path";
import type { ChildSignal } from "../../core/model/effect.ts";
import { openShortName, sendDatagram } from "../system/unix_socket_names.ts";
import type { EpochDirectory } from "./epoch_directories.ts";
import { requestDescriptor, requestDescriptorSync } from "../system/descriptor_passing.ts";
import { encodePassListenSocketRequest, hasListenSocket } from "./protocol.ts";

/** The size of the relay's header, and its limit for a whole response. */
const HEADER_BYTES = 16;
const MAX_RESPONSE_BYTES = HEADER_BYTES + 2 ** 26;
/** The bits of `enum rpc_flag` in relay.c. */
const FLAGS = { hasSupervisor: 1n, isAdminBusy: 2n };
const RECONNECT_MS = 50;

export interface RelayResponse {
  readonly droppedUdpPackets: number;
  readonly hasSupervisor: boolean;
  /** Whether a client of the admin address is about to send a request, or has not yet got all of its response. */
  readonly isAdminBusy: boolean;
  /** Envoy's reply. Empty if Envoy has exited. */
  readonly reply: Uint8Array;
}

/**
 * Passes a hot restart request to an Envoy. It waits as long as that Envoy and its relay exist, because Envoy does not
 * repeat the counter deltas of a reply that nobody reads.
 *
 * @throws {Error} If the relay cannot be reached, or dies before it has responded.
 */
export async function sendRelayRequest({ path }: EpochDirectory, request: Uint8Array): Promise<RelayResponse> {
  using socket = openShortName(join(path, "rpc"));
  using connection = await Deno.connect({ transport: "unix", path: socket.name });
  await writeAll(connection, request);
  const chunks: Uint8Array[] = [];
  const buffer = new Uint8Array(65_536);
  let total = 0;
  for (let count; (count = await connection.read(buffer)) !== null;) {
    if ((total += count) > MAX_RESPONSE_BYTES) throw new Error(`the response exceeds ${MAX_RESPONSE_BYTES} bytes`);
    chunks.push(buffer.slice(0, count));
  }
  const response = Buffer.concat(chunks);
  return {
    droppedUdpPackets: Number(response.readBigUInt64BE(0)),
    hasSupervisor: (response.readBigUInt64BE(8) & FLAGS.hasSupervisor) !== 0n,
    isAdminBusy: (response.readBigUInt64BE(8) & FLAGS.isAdminBusy) !== 0n,
    reply: response.subarray(HEADER_BYTES),
  };
}

/** Signals an Envoy, which may be in another PID namespace. Does nothing if it has no relay. */
export function signalThroughRelay({ path }: EpochDirectory, signal: ChildSignal): void {
  sendDatagram(join(path, "signal"), Uint8Array.of(constants.signals[signal]));
}

/** The letters of `enum command` in relay.c. */
const COMMANDS = { commit: "C", drain: "D", shareAdminListener: "A" };

/** Tells a relay that its Envoy is now the serving one, or a draining one. */
export function sendRelayCommand({ path }: EpochDirectory, command: "commit" | "drain"): void {
  sendDatagram(join(path, "signal"), new TextEncoder().encode(COMMANDS[command]));
}

/** Returns a descriptor for the admin address on which a relay listens, if it does. A relay replies immediately. */
export function requestAdminListener({ path }: EpochDirectory): number | undefined {
  try {
    const request = new TextEncoder().encode(COMMANDS.shareAdminListener);
    // A stopped relay continues within a second.
    return requestDescriptorSync(join(path, "signal"), join(path, "reply"), request, 2).fd;
  } catch {
    return undefined;
  }
}

/**
 * Returns a descriptor for the socket on which one worker of an Envoy listens, or undefined if it has no such socket.
 *
 * @throws {Error} If Envoy does not reply.
 */
export async function requestListenSocket(
  { path }: EpochDirectory,
  url: string,
  worker: number,
  signal: AbortSignal,
): Promise<number | undefined> {
  const { bytes, fd } = await requestDescriptor(join(path, "rpc"), encodePassListenSocketRequest(url, worker), signal);
  if (fd === undefined && hasListenSocket(bytes.subarray(HEADER_BYTES))) throw new Error("the descriptor was lost");
  return fd;
}

/** Handles what one Envoy expects from its parent. */
export interface StatsSupplier {
  /** Returns the encoded reply to a Stats request. The relay gives Envoy an empty one if this takes a second. */
  onStatsRequest(): Promise<Uint8Array>;
  /** Called when Envoy has sent Terminate, after which it requests no statistics. */
  onTerminate?(): void;
  /** Called when the relay has died, possibly with a reply that Envoy has not received. */
  onDisconnect(): void;
}

/** Stays connected to a relay's `stats` socket until `signal` aborts. That also shows that its Envoy is supervised. */
export async function supplyStats(
  { path }: EpochDirectory,
  supplier: StatsSupplier,
  signal: AbortSignal,
): Promise<void> {
  let current: Deno.Conn | undefined;
  signal.addEventListener("abort", () => current?.close());
  for (let failures = 0; !signal.aborted; failures++) {
    try {
      using connection = await Deno.connect({ transport: "unix", path: join(path, "stats") });
      [current, failures] = [connection, 0];
      const byte = new Uint8Array(1);
      while (!signal.aborted && await connection.read(byte) !== null) {
        if (String.fromCharCode(...byte) === "T") supplier.onTerminate?.();
        else await writeAll(connection, await supplier.onStatsRequest());
      }
    } catch (error) {
      // Nothing creates the socket again once someone has removed it.
      if (error instanceof Deno.errors.NotFound) return;
    }
    current = undefined;
    supplier.onDisconnect();
    if (failures > 0 && !signal.aborted) await new Promise((resolve) => setTimeout(resolve, RECONNECT_MS));
  }
}

async function writeAll(connection: Deno.Conn, bytes: Uint8Array): Promise<void> {
  for (let written = 0; written < bytes.length;) written += await connection.write(bytes.subarray(written));
}
