import { formatRowAddress, parseUnconnectedUdpRows, readProcTable } from "../sockets/socket_tables.ts";
import type { RunningEpoch } from "./epoch_directories.ts";
import { encodePassListenSocketRequest, hasListenSocket } from "./protocol.ts";
import { sendRelayRequest } from "./relay_client.ts";

/**
 * Returns whether a successor could inherit a UDP socket from this Envoy, or undefined if that is unknown.
 *
 * Neither the admin interface nor the kernel tells a UDP listener from a socket that only sends, such as statsd's. So
 * this asks Envoy for each UDP socket of the network namespace, as a successor would.
 */
export async function probeUdpListeners({ directory }: RunningEpoch): Promise<boolean | undefined> {
  try {
    const tables = [await readProcTable("/proc/net/udp"), await readProcTable("/proc/net/udp6")];
    const rows = tables.flatMap(parseUnconnectedUdpRows).filter(({ port }) => port > 0);
    for (const url of new Set(rows.map((row) => `udp://${formatRowAddress(row)}`))) {
      if (directory === undefined) return undefined;
      if (hasListenSocket((await sendRelayRequest(directory, encodePassListenSocketRequest(url))).reply)) return true;
    }
    return false;
  } catch {
    return undefined;
  }
}
