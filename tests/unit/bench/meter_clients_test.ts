/**
 * Tests that the drop meter's clients classify each outcome correctly: graceful close, idle close, reset, refused,
 * unanswered or wrong response.
 *
 * The servers are scripted sockets. The integration suite runs the meter against real Envoys.
 *
 * @module
 */
import assert from "node:assert/strict";
import { runTcpClient, runUdpClient, runWebSocketClient } from "../../../bench/meter/clients/echo.ts";
import { runKeepAliveClient, runNewConnectionClient } from "../../../bench/meter/clients/http1.ts";
import { runHttp2Client } from "../../../bench/meter/clients/http2.ts";
import { runUploadClient } from "../../../bench/meter/clients/streams.ts";
import type { ClientContext } from "../../../bench/meter/request_loop.ts";
import { type Counts, Tally } from "../../../bench/meter/results/tally.ts";
import { freePort } from "../../support/ports.ts";
import { until } from "../../support/until.ts";

const encoder = new TextEncoder();
const OK = encoder.encode("HTTP/1.1 200 OK\r\ncontent-length: 3\r\n\r\nok\n");
const OK_WITH_CLOSE = encoder.encode("HTTP/1.1 200 OK\r\ncontent-length: 3\r\nconnection: close\r\n\r\nok\n");

/** The fake server's reaction after each read. `connection` and `reads` count from 0. */
type ServerScript = (conn: Deno.Conn, connection: number, reads: number) => Promise<unknown> | void;

async function runClientAgainstScriptedServer(
  client: (context: ClientContext) => Promise<void>,
  script: ServerScript | undefined,
  isDone: (tally: Tally) => boolean,
): Promise<Counts> {
  const port = freePort();
  const listener = script === undefined ? undefined : Deno.listen({ hostname: "127.0.0.1", port });
  const open: Promise<void>[] = [];
  const serve = async (conn: Deno.Conn, connection: number) => {
    const bytes = new Uint8Array(4_096);
    try {
      for (let reads = 0;; reads++) {
        if (await conn.read(bytes) === null) break;
        await script?.(conn, connection, reads);
      }
    } catch { /* Already closed by the script. */ }
    try {
      conn.close();
    } catch { /* Already closed by the script. */ }
  };
  const accepting = (async () => {
    let connections = 0;
    if (listener !== undefined) { for await (const conn of listener) open.push(serve(conn, connections++)); }
  })();
  const over = new AbortController();
  const tally = new Tally();
  const endpoints = {
    hostname: "127.0.0.1",
    http: port,
    tls: port,
    quic: port,
    tcp: port,
    udp: port,
    authority: "",
    authorityPath: "",
  };
  const runState = { stopping: false, signal: over.signal };
  const running = client({ endpoints, tally, runState, everyMs: 5, sessionMs: 200 });
  try {
    await until("the client has recorded the expected outcomes", () => isDone(tally), { everyMs: 5 });
  } finally {
    over.abort();
    // Stop the client before closing the listener, or its requests in flight would be reset.
    await running;
    listener?.close();
    await accepting;
    await Promise.all(open);
  }
  return tally.counts();
}

const write = (conn: Deno.Conn, bytes: Uint8Array) => conn.write(bytes);
const listLossKinds = (counts: Counts) => [...new Set(counts.losses.map(({ kind }) => kind))];
const hasLoss = (tally: Tally) => tally.counts().losses.length > 0;
const hasResponses = (count: number) => (tally: Tally) => tally.counts().answered >= count;

Deno.test("HTTP/1.1 meter client: `connection: close` is a graceful close, not a loss", async () => {
  const counts = await runClientAgainstScriptedServer(
    runKeepAliveClient,
    (conn) => write(conn, OK_WITH_CLOSE),
    hasResponses(5),
  );
  assert.deepEqual(counts.losses, []);
  assert.ok(counts.closeNotices >= 4 && counts.idleClosed === 0, JSON.stringify(counts));
});

Deno.test("HTTP/1.1 meter client: an idle connection that the server closes is counted separately, not as a loss", async () => {
  const script: ServerScript = async (conn) => {
    await write(conn, OK);
    conn.close();
  };
  const counts = await runClientAgainstScriptedServer(
    runKeepAliveClient,
    script,
    (tally) => tally.counts().idleClosed >= 3,
  );
  assert.deepEqual([counts.losses, counts.closeNotices], [[], 0]);
});

Deno.test("HTTP/1.1 meter client: a connection closed before the response is a reset", async () => {
  assert.deepEqual(
    listLossKinds(await runClientAgainstScriptedServer(runKeepAliveClient, (conn) => conn.close(), hasLoss)),
    [
      "reset",
    ],
  );
});

Deno.test("HTTP/1.1 meter client: a 503 or an unexpected body is a wrong response", async () => {
  const bad = "HTTP/1.1 503 Service Unavailable\r\ncontent-length: 3\r\n\r\nno\n";
  const other = "HTTP/1.1 200 OK\r\ncontent-length: 3\r\n\r\nno\n";
  for (const text of [bad, other]) {
    assert.deepEqual(
      listLossKinds(
        await runClientAgainstScriptedServer(runKeepAliveClient, (conn) => write(conn, encoder.encode(text)), hasLoss),
      ),
      [
        "wrong",
      ],
    );
  }
});

for (
  const [name, client] of Object.entries({
    keepAlive: runKeepAliveClient,
    newEachTime: runNewConnectionClient,
    requests: runHttp2Client,
    tcp: runTcpClient,
    webSocket: runWebSocketClient,
    upload: runUploadClient,
  })
) {
  Deno.test(`meter client ${name}: a port without a listener counts as refused`, async () => {
    const counts = await runClientAgainstScriptedServer(client, undefined, hasLoss);
    assert.deepEqual([listLossKinds(counts), counts.answered], [["refused"], 0]);
  });
}

for (
  const [name, client] of Object.entries({
    requests: runHttp2Client,
    tcp: runTcpClient,
    webSocket: runWebSocketClient,
    upload: runUploadClient,
  })
) {
  Deno.test(`meter client ${name}: a connection closed mid-request is a reset`, async () => {
    assert.deepEqual(listLossKinds(await runClientAgainstScriptedServer(client, (conn) => conn.close(), hasLoss)), [
      "reset",
    ]);
  });
}

Deno.test("UDP meter client: a datagram without a reply counts as unanswered", async () => {
  assert.deepEqual(listLossKinds(await runClientAgainstScriptedServer(runUdpClient, undefined, hasLoss)), [
    "unanswered",
  ]);
});

Deno.test("TCP meter client: an echo with other content is a wrong response", async () => {
  const counts = await runClientAgainstScriptedServer(
    runTcpClient,
    (conn) => write(conn, encoder.encode("x\n")),
    hasLoss,
  );
  assert.deepEqual(listLossKinds(counts), ["wrong"]);
});

const makeFrame = (type: number, flags: number, id: number, ...payload: number[]) =>
  Uint8Array.of(0, 0, payload.length, type, flags, 0, 0, 0, id, ...payload);
const SETTINGS = makeFrame(4, 0, 0);
const makeHeadersFrame = (id: number) => makeFrame(1, 4, id, 0x20, 0x88);
const makeDataFrame = (id: number) => makeFrame(0, 1, id, ...encoder.encode("ok\n"));
const makeGoAwayFrame = (lastId: number) => makeFrame(7, 0, 0, 0, 0, 0, lastId, 0, 0, 0, 0);
/** HTTP/2 frames that respond to a connection's first request and then send GOAWAY. */
const RESPONSE_THEN_GOAWAY = [...makeHeadersFrame(1), ...makeDataFrame(1), ...makeGoAwayFrame(1)];

Deno.test("HTTP/2 meter client: a GOAWAY after the response is a graceful close, not a loss", async () => {
  const counts = await runClientAgainstScriptedServer(runHttp2Client, async (conn, _, reads) => {
    if (reads > 0) return;
    await write(conn, Uint8Array.of(...SETTINGS, ...RESPONSE_THEN_GOAWAY));
  }, hasResponses(4));
  assert.deepEqual(counts.losses, []);
  assert.ok(counts.closeNotices >= 3, JSON.stringify(counts));
});

Deno.test("HTTP/2 meter client: a request that a GOAWAY marks as unprocessed is retried", async () => {
  const counts = await runClientAgainstScriptedServer(runHttp2Client, async (conn, connection, reads) => {
    if (reads > 0) return;
    const frames = connection === 0 ? makeGoAwayFrame(0) : RESPONSE_THEN_GOAWAY;
    await write(conn, Uint8Array.of(...SETTINGS, ...frames));
  }, hasResponses(1));
  assert.deepEqual([counts.losses, counts.sent], [[], counts.answered]);
  assert.ok(counts.closeNotices >= 1, JSON.stringify(counts));
});

Deno.test("HTTP/2 meter client: REFUSED_STREAM is a graceful close, and any other RST_STREAM is a reset", async () => {
  const resetStreamWith = (code: number): ServerScript => async (conn, connection, reads) => {
    if (reads > 0) return;
    const frames = connection === 0 ? makeFrame(3, 0, 1, 0, 0, 0, code) : RESPONSE_THEN_GOAWAY;
    await write(conn, Uint8Array.of(...SETTINGS, ...frames));
  };
  const refused = await runClientAgainstScriptedServer(runHttp2Client, resetStreamWith(7), hasResponses(1));
  assert.deepEqual([refused.losses, refused.sent], [[], refused.answered]);
  assert.ok(refused.closeNotices >= 1, JSON.stringify(refused));
  assert.deepEqual(listLossKinds(await runClientAgainstScriptedServer(runHttp2Client, resetStreamWith(2), hasLoss)), [
    "reset",
  ]);
});

Deno.test("HTTP/2 meter client: a status other than 200 is a wrong response", async () => {
  const notFound = makeFrame(1, 5, 1, 0x8d);
  const counts = await runClientAgainstScriptedServer(runHttp2Client, async (conn, _, reads) => {
    if (reads === 0) await write(conn, Uint8Array.of(...SETTINGS, ...notFound));
  }, hasLoss);
  assert.deepEqual(listLossKinds(counts), ["wrong"]);
});
