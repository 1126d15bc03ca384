/**
 * The requests that show that an Envoy serves a row's bootstrap.
 *
 * @module
 */
import assert from "node:assert/strict";
import { createSocket } from "node:dgram";
import { once } from "node:events";
import { fetchOnce, HttpConnection, type HttpResponse, type Target } from "../support/traffic/http_client.ts";
import { within } from "../support/until.ts";

/** The values that differ between the runs of a row. */
export interface Variables {
  /** The working directory, which holds the row's files. */
  readonly DIR: string;
  /** `version-1` at the start, and `version-2` in the bootstrap of the first handoff. */
  readonly VERSION: string;
  readonly PORT: number;
  readonly OTHER_PORT: number;
  readonly ADMIN_PORT: number;
  /** An HTTP server. */
  readonly UPSTREAM_PORT: number;
  /** An ADS server. It serves a listener on `PORT`, with routes by RDS to a cluster for `UPSTREAM_PORT`. */
  readonly XDS_PORT: number;
  /** Nothing listens here. */
  readonly CLOSED_PORT: number;
}

/** Returns the part of a response that must equal bare Envoy's. Throws if Envoy does not serve. */
export type Probe = (variables: Variables) => Promise<string>;

export const probeHttp: Probe = ({ PORT }) => get({ port: PORT });
export const probeIpv6: Probe = ({ PORT }) => get({ hostname: "::1", port: PORT });
export const probeUnixSocket: Probe = ({ DIR }) => get({ path: `${DIR}/listener.sock` });
export const probeAbstractSocket: Probe = ({ PORT }) => get({ path: `\0listener-${PORT}` });
export const probeBothPorts: Probe = async ({ PORT, OTHER_PORT }) =>
  await get({ port: PORT }) + await get({ port: OTHER_PORT });

/** For a bootstrap without listeners: returns the node id once Envoy is LIVE. */
export const probeAdmin: Probe = async ({ ADMIN_PORT }) => {
  const { state, node } = JSON.parse((await fetchOnce({ port: ADMIN_PORT }, { path: "/server_info" })).body);
  assert.equal(state, "LIVE");
  return node.id;
};

/** Requires that the admin interface is still where the bootstrap puts it, as well as the listener. */
export function probeHttpAndAdmin(admin: (variables: Variables) => Target): Probe {
  return async (variables) => await probeHttp(variables) + await get(admin(variables), "/ready");
}

/** For a listener on port 0: reads its port from the admin interface. */
export const probeReportedPort: Probe = async ({ ADMIN_PORT }) => {
  const { body } = await fetchOnce({ port: ADMIN_PORT }, { path: "/listeners" });
  return await get({ port: Number(/:(\d+)$/m.exec(body)?.[1]) });
};

export const probeTls: Probe = async ({ DIR, PORT }) => {
  const caCerts = [Deno.readTextFileSync(`${DIR}/ca.crt`)];
  using connection = HttpConnection.wrap(await Deno.connectTls({ hostname: "127.0.0.1", port: PORT, caCerts }), "tls");
  return describeResponse(await connection.request({ path: "/" }));
};

/** Sends a DNS query for the A record of `a.test` over UDP, and returns the address in the answer. */
export const probeDns: Probe = async ({ PORT }) => {
  const header = [0, 1, 0, 0, 0, 1, 0, 0, 0, 0, 0, 0];
  const question = [...new TextEncoder().encode("\x01a\x04test\0"), 0, 1, 0, 1];
  const socket = createSocket("udp4");
  // Resend, because a datagram is lost if it arrives before Envoy has bound the port.
  const timer = setInterval(() => socket.send(Uint8Array.of(...header, ...question), PORT, "127.0.0.1"), 50);
  try {
    const [response] = await within("a DNS response", once(socket, "message"), 10_000);
    return response.subarray(-4).join(".");
  } finally {
    clearInterval(timer);
    await new Promise<void>((resolve) => socket.close(resolve));
  }
};

async function get(target: Target, path = "/"): Promise<string> {
  return describeResponse(await fetchOnce(target, { path }));
}

function describeResponse({ status, headers, body }: HttpResponse): string {
  assert.equal(status, 200, body);
  return `${headers.get("x-probe") ?? ""} ${body}`;
}
