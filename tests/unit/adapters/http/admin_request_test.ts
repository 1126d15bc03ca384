import { deepStrictEqual, match, strictEqual } from "node:assert/strict";
import { type AdminRequest, type AdminResult, sendAdminRequest } from "../../../../lib/adapters/http/admin_request.ts";
import type { AdminAddress } from "../../../../lib/core/model/epoch.ts";
import { freePort } from "../../../support/ports.ts";
import { tempDir } from "../../../support/tempdir.ts";
import { until, within } from "../../../support/until.ts";
import { formatAddress } from "../../../../lib/base/address.ts";

const get: AdminRequest = { method: "GET", target: "/x?a=1", timeoutMs: 60_000, maxBytes: 100_000 };
const encode = (text: string) => new TextEncoder().encode(text);

interface Server extends AsyncDisposable {
  readonly address: AdminAddress;
  readonly requests: string[];
}

/** Starts a TCP server that reads each request, then sends `act` and closes if it is a string, or else calls it. */
function startRawServer(act: string | ((connection: Deno.Conn) => Promise<void>)): Server {
  const listener = Deno.listen({ hostname: "127.0.0.1", port: 0 });
  const requests: string[] = [];
  const open: Deno.Conn[] = [];
  const handle = async (connection: Deno.Conn) => {
    open.push(connection);
    try {
      const buffer = new Uint8Array(4096);
      const count = await connection.read(buffer);
      requests.push(new TextDecoder().decode(buffer.subarray(0, count ?? 0)));
      if (typeof act !== "string") return await act(connection);
      await connection.write(encode(act));
      connection.close();
    } catch { /* The client has disconnected. */ }
  };
  const handled: Promise<void>[] = [];
  const accepting = (async () => {
    for await (const connection of listener) handled.push(handle(connection));
  })();
  return {
    address: { kind: "tcp", host: "127.0.0.1", port: listener.addr.port },
    requests,
    async [Symbol.asyncDispose]() {
      listener.close();
      for (const connection of open) {
        try {
          connection.close();
        } catch { /* Already closed. */ }
      }
      await accepting;
      await Promise.all(handled);
    },
  };
}

const summarise = (reply: AdminResult) => reply.kind === "reply" ? `${reply.status} ${reply.body}` : reply.why;

Deno.test("an admin request sends `connection: close` and reads fixed-length and chunked responses", async () => {
  await using plain = startRawServer("HTTP/1.1 200 OK\r\ncontent-length: 3\r\n\r\nok\n");
  strictEqual(summarise(await sendAdminRequest(plain.address, get)), "200 ok\n");
  match(plain.requests[0] ?? "", /^GET \/x\?a=1 HTTP\/1\.1\r\nhost: 127\.0\.0\.1:\d+\r\nconnection: close\r\n/);
  await using chunked = startRawServer(
    "HTTP/1.1 503 No\r\nTransfer-Encoding: chunked\r\n\r\n3\r\nabc\r\nA;x=y\r\n0123456789\r\n0\r\n\r\n",
  );
  strictEqual(summarise(await sendAdminRequest(chunked.address, { ...get, method: "POST" })), "503 abc0123456789");
  match(chunked.requests[0] ?? "", /^POST .*content-length: 0\r\n/s);
});

Deno.test("each admin request opens a new connection", async () => {
  const peers = new Set<number>();
  await using server = startRawServer(async (connection) => {
    peers.add((connection.remoteAddr as Deno.NetAddr).port);
    await connection.write(encode("HTTP/1.1 200 OK\r\ncontent-length: 0\r\n\r\n"));
    connection.close();
  });
  for (let i = 0; i < 3; i++) await sendAdminRequest(server.address, get);
  strictEqual(peers.size, 3);
});

Deno.test("an admin request ignores HTTP_PROXY", async () => {
  await using server = startRawServer("HTTP/1.1 200 OK\r\ncontent-length: 1\r\n\r\na");
  // Use a subprocess, because an HTTP client may read the proxy variables only once, at startup.
  const program = `
    const { sendAdminRequest } = await import(${
    JSON.stringify(import.meta.resolve("../../../../lib/adapters/http/admin_request.ts"))
  });
    console.log(JSON.stringify(await sendAdminRequest(${JSON.stringify(server.address)}, ${JSON.stringify(get)})));`;
  const proxy = `http://127.0.0.1:${freePort()}`;
  const { stdout, stderr } = await new Deno.Command(Deno.execPath(), {
    args: ["eval", program],
    env: { HTTP_PROXY: proxy, http_proxy: proxy },
  }).output();
  const output = new TextDecoder().decode(stdout);
  strictEqual(output === "" ? new TextDecoder().decode(stderr) : summarise(JSON.parse(output)), "200 a");
});

Deno.test("an admin request works over a unix socket, and a stale or missing socket counts as refused", async () => {
  await using dir = tempDir();
  const address = { kind: "unix", path: dir.at("admin.sock") } as const;
  strictEqual(summarise(await sendAdminRequest(address, get)), "refused");
  const listener = Deno.listen({ transport: "unix", path: address.path });
  const serving = (async () => {
    using connection = await listener.accept();
    await connection.read(new Uint8Array(4096));
    await connection.write(encode("HTTP/1.1 200 OK\r\ncontent-length: 4\r\n\r\nunix"));
  })();
  strictEqual(summarise(await sendAdminRequest(address, get)), "200 unix");
  await serving;
  const stale = dir.at("stale.sock");
  Deno.renameSync(address.path, stale);
  listener.close();
  strictEqual(summarise(await sendAdminRequest({ kind: "unix", path: stale }, get)), "refused");
});

Deno.test("an admin request to a port without a listener is refused", async () => {
  const reply = await sendAdminRequest({ kind: "tcp", host: "127.0.0.1", port: freePort() }, get);
  strictEqual(summarise(reply), "refused");
  if (reply.kind === "none") match(reply.detail, /^GET \/x\?a=1 of 127\.0\.0\.1:\d+: connection refused$/);
});

/** Matches a timeout. The client reports `unasked` instead if a busy machine has stalled the test process itself. */
const TIMED_OUT = /^(timeout|unasked)$/;

Deno.test("an admin request times out if the listener never accepts", async () => {
  using listener = Deno.listen({ hostname: "127.0.0.1", port: 0 });
  const address = { kind: "tcp", host: "127.0.0.1", port: listener.addr.port } as const;
  const reply = await within("the request to time out", sendAdminRequest(address, { ...get, timeoutMs: 60 }));
  match(summarise(reply), TIMED_OUT);
});

Deno.test("a timeout while epochd's own event loop was blocked is not blamed on Envoy", async () => {
  using listener = Deno.listen({ hostname: "127.0.0.1", port: 0 });
  const pending = sendAdminRequest({ kind: "tcp", host: "127.0.0.1", port: listener.addr.port }, {
    ...get,
    timeoutMs: 20,
  });
  // Block the event loop, as SIGSTOP or a paused virtual machine would.
  for (const untilMs = performance.now() + 700; performance.now() < untilMs;);
  const reply = await pending;
  strictEqual(reply.kind === "none" && reply.why, "unasked");
  if (reply.kind === "none") match(reply.detail, /epochd itself was suspended or overloaded/);
});

Deno.test("an admin response that stalls halfway times out", async () => {
  await using server = startRawServer(async (connection) => {
    await connection.write(encode("HTTP/1.1 200 OK\r\ncontent-length: 10\r\n\r\nabc"));
  });
  match(summarise(await sendAdminRequest(server.address, { ...get, timeoutMs: 80 })), TIMED_OUT);
});

Deno.test("an admin request counts as refused if the listener closes before accepting it", async () => {
  const listener = Deno.listen({ hostname: "127.0.0.1", port: 0 });
  const pending = sendAdminRequest({ kind: "tcp", host: "127.0.0.1", port: listener.addr.port }, get);
  // Give the kernel time to complete the connection, which then waits in the accept backlog.
  await new Promise((resolve) => setTimeout(resolve, 50));
  listener.close();
  strictEqual(summarise(await pending), "refused");
});

Deno.test("an invalid, truncated, empty or oversized admin response is classified as garbage", async () => {
  const cases: readonly (readonly [string, RegExp])[] = [
    ["SSH-2.0-x\r\n", /invalid HTTP response: "SSH-2\.0-x/],
    ["", /closed without a response/],
    ["HTTP/1.1 200 OK\r\ncontent-length: 10\r\n\r\nabc", /middle of the body/],
    ["HTTP/1.1 200 OK\r\ncontent-length: -1\r\n\r\n", /invalid Content-Length/],
    [`HTTP/1.1 200 OK\r\nx: ${"x".repeat(70_000)}\r\n\r\n`, /invalid HTTP response/],
    ["HTTP/1.1 200 OK\r\ntransfer-encoding: chunked\r\n\r\n5\r\nab", /middle of the body/],
    ["HTTP/1.1 200 OK\r\ntransfer-encoding: chunked\r\n\r\n5\r\nabcde\r\n", /middle of the body/],
    [`HTTP/1.1 200 OK\r\n\r\n${"x".repeat(200_000)}`, /larger than 100000 bytes/],
  ];
  for (const [response, detail] of cases) {
    await using server = startRawServer(response);
    const reply = await sendAdminRequest(server.address, get);
    strictEqual(summarise(reply), "garbage", response.slice(0, 60));
    if (reply.kind === "none") match(reply.detail, detail);
  }
});

Deno.test("a failed admin request leaves no socket open", async () => {
  using listener = Deno.listen({ hostname: "127.0.0.1", port: 0 });
  const { port } = listener.addr;
  const unresponsive = { kind: "tcp", host: "127.0.0.1", port } as const;
  await Promise.all(Array.from({ length: 20 }, () => sendAdminRequest(unresponsive, { ...get, timeoutMs: 50 })));
  await until("the sockets are closed", () => listSocketsTo(port).length === 0);
  const closedPort = freePort();
  await sendAdminRequest({ kind: "tcp", host: "127.0.0.1", port: closedPort }, get);
  await until("the socket is closed", () => listSocketsTo(closedPort).length === 0);
});

/** Returns the rows of /proc/net/tcp for connections to `port` that a process still has open. */
function listSocketsTo(port: number): readonly string[] {
  const remote = port.toString(16).toUpperCase().padStart(4, "0");
  const rows = Deno.readTextFileSync("/proc/net/tcp").split("\n").slice(1).map((row) => row.trim().split(/\s+/));
  // Column 3 is the remote address. Column 10 is the inode, which is 0 once the process has closed the socket.
  return rows.filter((fields) => fields[2]?.endsWith(`:${remote}`) && fields[9] !== "0").map((fields) =>
    fields.join(" ")
  );
}

Deno.test("a connection that is established after the request has timed out is closed", async () => {
  await using server = startRawServer("HTTP/1.1 200 OK\r\ncontent-length: 0\r\n\r\n");
  const connect = Deno.connect;
  const late: Promise<Deno.Conn>[] = [];
  // Fake a slow connect, because a real one (caused by a full backlog) takes seconds.
  Deno.connect = ((options: Deno.ConnectOptions) => {
    const slow = new Promise((resolve) => setTimeout(resolve, 80)).then(() => connect(options));
    late.push(slow);
    return slow;
  }) as typeof Deno.connect;
  try {
    match(summarise(await sendAdminRequest(server.address, { ...get, timeoutMs: 20 })), TIMED_OUT);
    const connection = await late[0];
    // Let the client see the connection before the probe below writes to it.
    await new Promise((resolve) => setTimeout(resolve));
    await until("the socket is closed", () => connection?.write(new Uint8Array(1)).then(() => false, () => true));
    strictEqual(server.requests.join(""), "");
  } finally {
    Deno.connect = connect;
  }
});

Deno.test("a response without a length ends when the connection closes", async () => {
  await using server = startRawServer("HTTP/1.0 200\r\n\r\nall of it");
  deepStrictEqual(await sendAdminRequest(server.address, get), {
    kind: "reply",
    status: 200,
    body: "all of it",
  });
});

Deno.test("addresses are formatted as host:port, [IPv6]:port or unix:path", () => {
  strictEqual(formatAddress({ kind: "tcp", host: "::1", port: 9 }), "[::1]:9");
  strictEqual(formatAddress({ kind: "tcp", host: "10.0.0.1", port: 9 }), "10.0.0.1:9");
  strictEqual(formatAddress({ kind: "unix", path: "/a" }), "unix:/a");
});

Deno.test("concurrent admin requests do not mix up their responses", async () => {
  const [half, rest] = [Promise.withResolvers<void>(), Promise.withResolvers<void>()];
  await using quick = startRawServer("HTTP/1.1 404 No\r\n\r\nquick");
  await using slow = startRawServer(async (connection) => {
    await connection.write(encode("HTTP/1.1 200 OK\r\n\r\nsl"));
    half.resolve();
    await rest.promise;
    await connection.write(encode("ow"));
    connection.close();
  });
  const first = sendAdminRequest(slow.address, get);
  await half.promise;
  deepStrictEqual(await sendAdminRequest(quick.address, get), { kind: "reply", status: 404, body: "quick" });
  rest.resolve();
  deepStrictEqual(await first, { kind: "reply", status: 200, body: "slow" });
});
