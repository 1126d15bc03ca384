import assert from "node:assert/strict";
import {
  fetchOnce,
  HttpConnection,
  HttpFailure,
  processPendingSocketEvents,
} from "../../support/traffic/http_client.ts";
import { freePort } from "../../support/ports.ts";
import { tempDir } from "../../support/tempdir.ts";
import { until } from "../../support/until.ts";
import { startUpstream } from "../../support/traffic/upstream.ts";

/** Starts a TCP server that reads each connection's request, calls the handler and closes the connection. */
function startRawServer(handle: (conn: Deno.TcpConn) => Promise<void> | void) {
  const port = freePort();
  const listener = Deno.listen({ hostname: "127.0.0.1", port });
  const done = (async () => {
    for await (const conn of listener) {
      await conn.read(new Uint8Array(4096));
      await handle(conn);
      try {
        conn.close();
      } catch { /* Already closed by the handler. */ }
    }
  })();
  return {
    port,
    async [Symbol.asyncDispose]() {
      listener.close();
      await done;
    },
  };
}

const respondWith = (text: string) => async (conn: Deno.TcpConn) =>
  void await conn.write(new TextEncoder().encode(text));
const isFailureOfKind = (kind: string) => (error: unknown) => error instanceof HttpFailure && error.kind === kind;

Deno.test("the test HTTP client reports `refused` if nothing listens on the port or unix socket", async () => {
  await using scratch = tempDir();
  await assert.rejects(fetchOnce({ port: freePort() }, { path: "/" }), isFailureOfKind("refused"));
  await assert.rejects(fetchOnce({ path: scratch.at("none.sock") }, { path: "/" }), isFailureOfKind("refused"));
});

Deno.test("the test HTTP client reports `closed_early` wherever the response is cut off", async () => {
  const responses = ["", "HTTP/1.1 200 O", "HTTP/1.1 200 OK\r\ncontent-length: 9\r\n\r\nhalf"];
  responses.push("HTTP/1.1 200 OK\r\ntransfer-encoding: chunked\r\n\r\n5\r\nab");
  for (const rawResponse of responses) {
    await using server = startRawServer(respondWith(rawResponse));
    await assert.rejects(
      fetchOnce(server, { path: "/" }),
      isFailureOfKind("closed_early"),
      JSON.stringify(rawResponse),
    );
  }
});

Deno.test("the test HTTP client reports `reset` if the server resets the connection", async () => {
  // Use Python, because Deno cannot set SO_LINGER, and a close without it sends FIN instead of RST.
  const program = `
import socket, struct
server = socket.create_server(("127.0.0.1", 0))
print(server.getsockname()[1], flush=True)
conn, _ = server.accept()
conn.recv(4096)
conn.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))
conn.close()`;
  const server = new Deno.Command("python3", { args: ["-I", "-c", program], stdout: "piped" }).spawn();
  const lines = server.stdout.pipeThrough(new TextDecoderStream()).values();
  const { value: port } = await lines.next();
  await assert.rejects(fetchOnce({ port: Number(port) }, { path: "/" }), isFailureOfKind("reset"));
  await server.status;
  await lines.return?.();
});

Deno.test("the test HTTP client reports `timeout` for a missing response and for a stalled body", async () => {
  const port = freePort();
  using listener = Deno.listen({ hostname: "127.0.0.1", port });
  await assert.rejects(fetchOnce({ port }, { path: "/", timeoutMs: 30 }), isFailureOfKind("timeout"));
  (await listener.accept()).close();
  let release = () => {};
  const released = new Promise<void>((resolve) => release = resolve);
  await using server = startRawServer(async (conn) => {
    await respondWith("HTTP/1.1 200 OK\r\ncontent-length: 9\r\n\r\nhalf")(conn);
    await released;
  });
  const stalled = fetchOnce(server, { path: "/", onPiece: () => {}, stallMs: 30 });
  await assert.rejects(stalled, isFailureOfKind("timeout"));
  release();
});

Deno.test("the test HTTP client reports `malformed` for a non-HTTP response or an invalid chunk size", async () => {
  for (const rawResponse of ["SSH-2.0-x\r\n\r\n", "HTTP/1.1 200 OK\r\ntransfer-encoding: chunked\r\n\r\nzz\r\n"]) {
    await using server = startRawServer(respondWith(rawResponse));
    await assert.rejects(fetchOnce(server, { path: "/" }), isFailureOfKind("malformed"));
  }
});

Deno.test("the test HTTP client reads fixed-length, chunked and close-delimited bodies and skips 1xx responses", async () => {
  const responses = [
    "HTTP/1.1 200 OK\r\ncontent-length: 5\r\n\r\nhello",
    "HTTP/1.1 200 OK\r\ntransfer-encoding: chunked\r\n\r\n2\r\nhe\r\n3\r\nllo\r\n0\r\n\r\n",
    "HTTP/1.0 200 OK\r\n\r\nhello",
    "HTTP/1.1 100 Continue\r\n\r\nHTTP/1.1 200 OK\r\ncontent-length: 5\r\n\r\nhello",
  ];
  for (const rawResponse of responses) {
    await using server = startRawServer(async (conn) => {
      for (const byte of rawResponse) await respondWith(byte)(conn);
    });
    const response = await fetchOnce(server, { path: "/" });
    assert.deepEqual([response.status, response.body], [200, "hello"]);
  }
});

Deno.test("a keep-alive connection is reusable until `connection: close` or an idle close", async () => {
  await using upstream = startUpstream(freePort());
  using kept = await HttpConnection.open(upstream);
  for (let i = 0; i < 3; i++) assert.equal((await kept.request({ path: "/" })).body, "ok\n");
  assert.equal(kept.reusable, true);
  await kept.request({ path: "/", headers: { connection: "close" } });
  assert.equal(kept.reusable, false);

  await using server = startRawServer(respondWith("HTTP/1.1 200 OK\r\ncontent-length: 0\r\n\r\n"));
  using idle = await HttpConnection.open(server);
  await idle.request({ path: "/" });
  await until("the idle close is noticed", () => !idle.reusable);
});

Deno.test("the test HTTP client sends a streamed upload in chunks", async () => {
  await using upstream = startUpstream(freePort());
  const pieces = ReadableStream.from(["one", "two", "three"].map((text) => new TextEncoder().encode(text)));
  const response = await fetchOnce(upstream, { method: "POST", path: "/upload", body: pieces });
  assert.equal(response.body, "11\n");
  assert.equal(upstream.uploadedBytes, 11);
});

Deno.test("a keep-alive connection closed while the event loop was blocked is detected after pending socket events run", async () => {
  // The server runs in a worker, because the test blocks the main thread.
  const server = `
    const listener = Deno.listen({ port: 0, hostname: "127.0.0.1" });
    const accepted = listener.accept();
    accepted.then(async (conn) => {
      await conn.read(new Uint8Array(4096));
      await conn.write(new TextEncoder().encode("HTTP/1.1 200 OK\\r\\ncontent-length: 0\\r\\n\\r\\n"));
    });
    onmessage = async ({ data: closed }) => {
      (await accepted).close();
      Atomics.store(closed, 0, 1);
      Atomics.notify(closed, 0);
    };
    postMessage(listener.addr.port);`;
  const worker = new Worker(`data:text/javascript,${encodeURIComponent(server)}`, { type: "module" });
  try {
    const port = await new Promise<number>((resolve) => worker.onmessage = ({ data }) => resolve(data));
    using connection = await HttpConnection.open({ port });
    assert.equal((await connection.request({ path: "/" })).status, 200);
    const closed = new Int32Array(new SharedArrayBuffer(4));
    worker.postMessage(closed);
    Atomics.wait(closed, 0, 0);
    assert.equal(connection.reusable, true, "the close must not have been noticed yet");
    await processPendingSocketEvents();
    assert.equal(connection.reusable, false);
  } finally {
    worker.terminate();
  }
});
