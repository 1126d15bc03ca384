/**
 * HTTP/1.1 clients of the drop meter: keep-alive, one connection per request, and keep-alive over TLS.
 *
 * @module
 */
import { HttpConnection, HttpFailure } from "../../../tests/support/traffic/http_client.ts";
import { type ClientConnection, type ClientContext, runRequestLoop, TIMEOUT_MS, withTimeout } from "../request_loop.ts";

export function runKeepAliveClient(context: ClientContext): Promise<void> {
  return runRequestLoop(
    context,
    async () => toClientConnection(await HttpConnection.open(httpListenerAddress(context), TIMEOUT_MS), {}),
  );
}

export function runNewConnectionClient(context: ClientContext): Promise<void> {
  const open = async () =>
    toClientConnection(await HttpConnection.open(httpListenerAddress(context), TIMEOUT_MS), { connection: "close" });
  return runRequestLoop(context, open, { sessionMs: 0, reconnectDuringStop: true });
}

export function runTlsClient(context: ClientContext): Promise<void> {
  const { hostname, tls, authority } = context.endpoints;
  return runRequestLoop(context, async () => {
    const opening = Deno.connectTls({ hostname, port: tls, caCerts: [authority] });
    const conn = await withTimeout(
      "connect",
      opening,
      TIMEOUT_MS,
      () => opening.then((late) => late.close(), () => {}),
    );
    try {
      // Run the handshake explicitly, or a failure would only surface at the first read.
      await withTimeout("TLS handshake", conn.handshake(), TIMEOUT_MS, () => {});
    } catch (error) {
      conn.close();
      throw error;
    }
    return toClientConnection(HttpConnection.wrap(conn, hostname), {});
  });
}

function httpListenerAddress({ endpoints }: ClientContext) {
  return { hostname: endpoints.hostname, port: endpoints.http };
}

function toClientConnection(connection: HttpConnection, headers: Record<string, string>): ClientConnection {
  let wasUsed = false;
  let closeAnnounced = false;
  return {
    async request() {
      const { status, body, headers: answer } = await connection.request({ path: "/", headers, timeoutMs: TIMEOUT_MS });
      if (status !== 200) throw new HttpFailure("bad_status", `${status} ${body.slice(0, 100)}`);
      if (body !== "ok\n") throw new HttpFailure("malformed", `body ${JSON.stringify(body.slice(0, 60))}`);
      wasUsed = true;
      closeAnnounced = /\bclose\b/i.test(answer.get("connection") ?? "");
    },
    get closeReason() {
      if (!wasUsed || connection.reusable) return undefined;
      return closeAnnounced ? "announced" : "idle";
    },
    close: () => connection.close(),
  };
}
