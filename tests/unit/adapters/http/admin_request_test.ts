import { deepStrictEqual, match, strictEqual } from "node:assert/strict";
import { type AdminRequest, type AdminResult, sendAdminRequest } from "../../../../lib/adapters/http/admin_request.ts";
import type { AdminAddress } from "../../../../lib/core/model/epoch.ts";
import { freePort } from "../../../support/ports.ts";
import { tempDir } from "../../../support/tempdir.ts";
import { until, within } from "../../../support/until.ts";
import { addressText } from "../../../../lib/base/address.ts";

const get: AdminRequest = { method: "GET", target: "/x?a=1", timeoutMs: 60_000, maxBytes: 100_000 };
const encode = (text: string) => new TextEncoder().encode(text);

interface Server extends AsyncDisposable {
  readonly address: AdminAddress;
  readonly requests: string[];
}

/** Answers each connection's first bytes with these bytes and closes, or does what `act` does. */
function serve(act: string | ((connection: Deno.Conn) => Promise<void>)): Server {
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
    } catch { /* the asker went away */ }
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
        } catch { /* closed already */ }
      }
      await accepting;
      await Promise.all(handled);
    },
  };
}

const summary = (reply: AdminResult) => reply.kind === "reply" ? `${reply.status} ${reply.body}` : reply.why;

Deno.test("ask: sends one request that asks to close, and takes a plain and a chunked answer", async () => {
  await using plain = serve("HTTP/1.1 200 OK\r\ncontent-length: 3\r\n\r\nok\n");
  strictEqual(summary(await sendAdminRequest(plain.address, get)), "200 ok\n");
  match(plain.requests[0] ?? "", /^GET \/x\?a=1 HTTP\/1\.1\r\nhost: 127\.0\.0\.1:\d+\r\nconnection: close\r\n/);
  await using chunked = serve(
    "HTTP/1.1 503 No\r\nTransfer-Encoding: chunked\r\n\r\n3\r\nabc\r\nA;x=y\r\n0123456789\r\n0\r\n\r\n",
  );
  strictEqual(summary(await sendAdminRequest(chunked.address, { ...get, method: "POST" })), "503 abc0123456789");
  match(chunked.requests[0] ?? "", /^POST .*content-length: 0\r\n/s);
});

Deno.test("ask: opens a connection of its own each time", async () => {
  const peers = new Set<number>();
  await using server = serve(async (connection) => {
    peers.add((connection.remoteAddr as Deno.NetAddr).port);
    await connection.write(encode("HTTP/1.1 200 OK\r\ncontent-length: 0\r\n\r\n"));
    connection.close();
  });
  for (let i = 0; i < 3; i++) await sendAdminRequest(server.address, get);
  strictEqual(peers.size, 3);
});

Deno.test("ask: does not obey HTTP_PROXY", async () => {
  await using server = serve("HTTP/1.1 200 OK\r\ncontent-length: 1\r\n\r\na");
  // In a process of its own: a client may read these variables only once, at its start.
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
  const said = new TextDecoder().decode(stdout);
  strictEqual(said === "" ? new TextDecoder().decode(stderr) : summary(JSON.parse(said)), "200 a");
});

Deno.test("ask: over a unix socket, also when its file is stale or missing", async () => {
  await using dir = tempDir();
  const address = { kind: "unix", path: dir.at("admin.sock") } as const;
  strictEqual(summary(await sendAdminRequest(address, get)), "refused");
  const listener = Deno.listen({ transport: "unix", path: address.path });
  const serving = (async () => {
    using connection = await listener.accept();
    await connection.read(new Uint8Array(4096));
    await connection.write(encode("HTTP/1.1 200 OK\r\ncontent-length: 4\r\n\r\nunix"));
  })();
  strictEqual(summary(await sendAdminRequest(address, get)), "200 unix");
  await serving;
  const stale = dir.at("stale.sock");
  Deno.renameSync(address.path, stale);
  listener.close();
  strictEqual(summary(await sendAdminRequest({ kind: "unix", path: stale }, get)), "refused");
});

Deno.test("ask: no listener is refused", async () => {
  const reply = await sendAdminRequest({ kind: "tcp", host: "127.0.0.1", port: freePort() }, get);
  strictEqual(summary(reply), "refused");
  if (reply.kind === "none") match(reply.detail, /^GET \/x\?a=1 of 127\.0\.0\.1:\d+: connection refused$/);
});

/** The latter where this machine is so busy that the test itself had no time. */
const silence = /^(timeout|unasked)$/;

Deno.test("ask: a listener that never accepts is a timeout, within its bound", async () => {
  using listener = Deno.listen({ hostname: "127.0.0.1", port: 0 });
  const address = { kind: "tcp", host: "127.0.0.1", port: listener.addr.port } as const;
  const reply = await within("the timeout", sendAdminRequest(address, { ...get, timeoutMs: 60 }));
  match(summary(reply), silence);
});

Deno.test("ask: a process that had no time itself does not blame the other one", async () => {
  using listener = Deno.listen({ hostname: "127.0.0.1", port: 0 });
  const asked = sendAdminRequest({ kind: "tcp", host: "127.0.0.1", port: listener.addr.port }, {
    ...get,
    timeoutMs: 20,
  });
  // As after SIGSTOP, or a machine that was paused.
  for (const untilMs = performance.now() + 700; performance.now() < untilMs;);
  const reply = await asked;
  strictEqual(reply.kind === "none" && reply.why, "unasked");
  if (reply.kind === "none") match(reply.detail, /epochd itself was suspended or overloaded/);
});

Deno.test("ask: an answer that stops half-way is a timeout", async () => {
  await using server = serve(async (connection) => {
    await connection.write(encode("HTTP/1.1 200 OK\r\ncontent-length: 10\r\n\r\nabc"));
  });
  match(summary(await sendAdminRequest(server.address, { ...get, timeoutMs: 80 })), silence);
});

Deno.test("ask: a listener that closes what waits in its backlog is refused", async () => {
  const listener = Deno.listen({ hostname: "127.0.0.1", port: 0 });
  const asked = sendAdminRequest({ kind: "tcp", host: "127.0.0.1", port: listener.addr.port }, get);
  // The kernel has completed the connection; no process accepts it.
  await new Promise((resolve) => setTimeout(resolve, 50));
  listener.close();
  strictEqual(summary(await asked), "refused");
});

Deno.test("ask: nonsense, half an answer, nothing and too much are garbage", async () => {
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
  for (const [answer, detail] of cases) {
    await using server = serve(answer);
    const reply = await sendAdminRequest(server.address, get);
    strictEqual(summary(reply), "garbage", answer.slice(0, 60));
    if (reply.kind === "none") match(reply.detail, detail);
  }
});

Deno.test("ask: never leaves a socket open", async () => {
  using listener = Deno.listen({ hostname: "127.0.0.1", port: 0 });
  const { port } = listener.addr;
  const silent = { kind: "tcp", host: "127.0.0.1", port } as const;
  await Promise.all(Array.from({ length: 20 }, () => sendAdminRequest(silent, { ...get, timeoutMs: 50 })));
  await until("they are closed", () => socketsTo(port).length === 0);
  const closedPort = freePort();
  await sendAdminRequest({ kind: "tcp", host: "127.0.0.1", port: closedPort }, get);
  await until("it is closed", () => socketsTo(closedPort).length === 0);
});

/** Sockets to this port that a process holds. */
function socketsTo(port: number): readonly string[] {
  const remote = port.toString(16).toUpperCase().padStart(4, "0");
  const rows = Deno.readTextFileSync("/proc/net/tcp").split("\n").slice(1).map((row) => row.trim().split(/\s+/));
  // Fields 3 and 10: the remote address, and the inode, which is 0 once the process has closed it.
  return rows.filter((fields) => fields[2]?.endsWith(`:${remote}`) && fields[9] !== "0").map((fields) =>
    fields.join(" ")
  );
}

Deno.test("ask: a connection that comes after its time is closed", async () => {
  await using server = serve("HTTP/1.1 200 OK\r\ncontent-length: 0\r\n\r\n");
  const connect = Deno.connect;
  const late: Promise<Deno.Conn>[] = [];
  // The kernel's own delays (a full backlog) take seconds.
  Deno.connect = ((options: Deno.ConnectOptions) => {
    const slow = new Promise((resolve) => setTimeout(resolve, 80)).then(() => connect(options));
    late.push(slow);
    return slow;
  }) as typeof Deno.connect;
  try {
    match(summary(await sendAdminRequest(server.address, { ...get, timeoutMs: 20 })), silence);
    const connection = await late[0];
    // Let the client see the connection before the probe below writes to it.
    await new Promise((resolve) => setTimeout(resolve));
    await until("it is closed", () => connection?.write(new Uint8Array(1)).then(() => false, () => true));
    strictEqual(server.requests.join(""), "");
  } finally {
    Deno.connect = connect;
  }
});

Deno.test("a response without a length ends when the connection closes", async () => {
  await using server = serve("HTTP/1.0 200\r\n\r\nall of it");
  deepStrictEqual(await sendAdminRequest(server.address, get), {
    kind: "reply",
    status: 200,
    body: "all of it",
  });
});

Deno.test("addressText: as people write it", () => {
  strictEqual(addressText({ kind: "tcp", host: "::1", port: 9 }), "[::1]:9");
  strictEqual(addressText({ kind: "tcp", host: "10.0.0.1", port: 9 }), "10.0.0.1:9");
  strictEqual(addressText({ kind: "unix", path: "/a" }), "unix:/a");
});

Deno.test("a question while the answer to another one is half read + each gets its own answer", async () => {
  const [half, rest] = [Promise.withResolvers<void>(), Promise.withResolvers<void>()];
  await using quick = serve("HTTP/1.1 404 No\r\n\r\nquick");
  await using slow = serve(async (connection) => {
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
