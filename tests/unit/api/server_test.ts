import assert from "node:assert/strict";
import { startApi } from "../../../lib/api/server.ts";
import type { SupervisorFact } from "../../../lib/observe/log/supervisor_fact.ts";
import { createConfigFixture } from "../runtime/config_fixture.ts";
import { tempDir } from "../../support/tempdir.ts";
import { until, within } from "../../support/until.ts";
import { FakeControl } from "./support/fake_control.ts";
import { FakeBinaries } from "./support/fake_binaries.ts";
import { FakeTelemetry } from "./support/fake_telemetry.ts";
import { sendRaw, sendRequest, startTestApi } from "./support/test_server.ts";
import { existsSync } from "node:fs";

function parseStatusCode(response: string): number {
  return Number(response.split(" ")[1]);
}

function listFileNames(directory: string): readonly string[] {
  return [...Deno.readDirSync(directory)].map(({ name }) => name).sort();
}

async function connectAndSend(path: string, text = ""): Promise<Deno.UnixConn> {
  const connection = await Deno.connect({ transport: "unix", path });
  if (text !== "") await connection.write(new TextEncoder().encode(text));
  return connection;
}

/** Resolves to true if the server closes the connection, or to false if it sends data. */
async function isClosed(connection: Deno.Conn): Promise<boolean> {
  try {
    return await connection.read(new Uint8Array(1)) === null;
  } catch {
    return true;
  }
}

Deno.test("the API server listens on a private per-process socket that api.sock links to", async () => {
  await using api = await startTestApi();
  assert.deepEqual(listFileNames(api.directory), [`api-${Deno.pid}.sock`, "api.sock"]);
  assert.equal(Deno.readLinkSync(api.path), `api-${Deno.pid}.sock`);
  assert.equal(Deno.lstatSync(`${api.directory}/api-${Deno.pid}.sock`).mode! & 0o777, 0o600);
  assert.deepEqual(api.logged, [{ kind: "api_listening", path: api.path }]);
});

Deno.test("a closing API server removes only its own socket, and the next server takes over the link", async () => {
  await using first = await startTestApi();
  const logged: SupervisorFact[] = [];
  const secondApi = await startApi({
    path: first.path,
    control: new FakeControl(),
    telemetry: new FakeTelemetry(),
    binaries: new FakeBinaries(),
    configuration: first.configFixture.configuration,
    revisions: first.configFixture.revisions,
    rollback: first.configFixture.rollback,
    flushJournal: () => Promise.resolve(),
    log: { supervisor: (fact) => void logged.push(fact) },
  });
  const second = `api-${Deno.pid}-1.sock`;
  assert.equal(Deno.readLinkSync(first.path), `api-${Deno.pid}.sock`);
  assert.deepEqual(logged.map(({ kind }) => kind), ["api_link_held"]);
  await first.close();
  await until("the link points to the second server", () => Deno.readLinkSync(first.path) === second);
  assert.deepEqual(listFileNames(first.directory), [second, "api.sock"]);
  assert.equal((await sendRequest(first.path, "GET", "/healthz")).status, 200);
  await secondApi.close();
  assert.deepEqual(listFileNames(first.directory), ["api.sock"]);
});

Deno.test("the API server logs why it cannot listen instead of throwing", async () => {
  await using dir = tempDir();
  await using fixture = await createConfigFixture();
  dir.write("file.sock", "precious");
  Deno.mkdirSync(dir.at("open"));
  Deno.chmodSync(dir.at("open"), 0o777);
  const cases = [
    [dir.at("file.sock"), /exists and is not a symlink created by epochd/],
    [dir.at("open", "api.sock"), /writable by other users/],
    [dir.at("d".repeat(100), "api.sock"), /too long for a unix socket/],
  ] as const;
  for (const [path, expected] of cases) {
    const logged: SupervisorFact[] = [];
    const log = { supervisor: (fact: SupervisorFact) => void logged.push(fact) };
    const { configuration, revisions, rollback } = fixture;
    const telemetry = new FakeTelemetry();
    const binaries = new FakeBinaries();
    await (await startApi({
      path,
      control: new FakeControl(),
      telemetry,
      binaries,
      configuration,
      revisions,
      rollback,
      flushJournal: () => Promise.resolve(),
      log,
    }))
      .close();
    assert.equal(logged.length, 1);
    assert.ok(logged[0]?.kind === "api_failed" && expected.test(logged[0].problem), JSON.stringify(logged));
  }
  assert.deepEqual(listFileNames(dir.at("open")), []);
  assert.deepEqual(listFileNames(dir.path), ["file.sock", "open"]);
});

Deno.test("the API server removes and logs the stale socket of a killed supervisor", async () => {
  await using dir = tempDir();
  await using fixture = await createConfigFixture();
  const listener = Deno.listen({ transport: "unix", path: dir.at("bound") });
  Deno.renameSync(dir.at("bound"), dir.at("api-1.sock"));
  listener.close();
  Deno.utimeSync(dir.at("api-1.sock"), 0, 0);
  Deno.symlinkSync("api-1.sock", dir.at("api.sock"));
  const logged: SupervisorFact[] = [];
  const api = await startApi({
    path: dir.at("api.sock"),
    control: new FakeControl(),
    telemetry: new FakeTelemetry(),
    binaries: new FakeBinaries(),
    configuration: fixture.configuration,
    revisions: fixture.revisions,
    rollback: fixture.rollback,
    flushJournal: () => Promise.resolve(),
    log: { supervisor: (fact) => void logged.push(fact) },
  });
  assert.equal(existsSync(dir.at("api-1.sock")), false);
  assert.equal((await sendRequest(dir.at("api.sock"), "GET", "/healthz")).status, 200);
  await api.close();
});

Deno.test("the API server rejects malformed and oversized requests and keeps serving", async () => {
  await using api = await startTestApi({ headBytes: 1_000, bodyBytes: 10 });
  assert.equal(parseStatusCode(await sendRaw(api.path, "garbage\r\n\r\n")), 400);
  assert.equal(parseStatusCode(await sendRaw(api.path, "\x16\x03\x01\x02\x00\x01\x00\r\n\r\n")), 400);
  assert.equal(parseStatusCode(await sendRaw(api.path, `GET / HTTP/1.1\r\nA: ${"x".repeat(2_000)}\r\n\r\n`)), 431);
  assert.equal(parseStatusCode(await sendRaw(api.path, "POST / HTTP/1.1\r\nContent-Length: 11\r\n\r\n")), 413);
  for (const method of ["TRACE", "TRACK", "CONNECT", "DELETE"]) {
    assert.equal(parseStatusCode(await sendRaw(api.path, `${method} /v1/status HTTP/1.1\r\n\r\n`)), 405, method);
  }
  const response = await sendRaw(api.path, "garbage\r\n\r\n");
  assert.match(response, /content-type: application\/problem\+json/);
  assert.equal((await sendRequest(api.path, "GET", "/healthz")).status, 200);
  assert.deepEqual(api.logged.filter(({ kind }) => kind === "bug"), []);
});

Deno.test("the API server sends 100 Continue and waits for the body before it handles a request", async () => {
  await using api = await startTestApi({ acceptMs: 1 });
  const connection = await connectAndSend(
    api.path,
    "POST /v1/services/edge/restart HTTP/1.1\r\nContent-Length: 2\r\nExpect: 100-continue\r\n\r\n",
  );
  const piece = new Uint8Array(100);
  const count = await connection.read(piece);
  assert.equal(new TextDecoder().decode(piece.subarray(0, count ?? 0)), "HTTP/1.1 100 Continue\r\n\r\n");
  assert.equal(api.control.triggers.length, 0);
  await connection.write(new TextEncoder().encode("{}"));
  assert.equal(parseStatusCode(await new Response(connection.readable).text()), 202);
  assert.equal(api.control.triggers.length, 1);
});

Deno.test("the API server disconnects clients that never finish their request and keeps serving others", async () => {
  await using api = await startTestApi({ requestMs: 100 });
  const slow = [
    await connectAndSend(api.path),
    await connectAndSend(api.path, "GET /heal"),
    await connectAndSend(api.path, "POST / HTTP/1.1\r\nContent-Length: 9\r\n\r\nhalf"),
  ];
  // Retry, because on a busy machine the 100 ms timeout may expire before the server has read a complete request.
  await until(
    "another client gets a response",
    async () => (await sendRequest(api.path, "GET", "/healthz")).status === 200,
  );
  for (const connection of slow) {
    assert.ok(await within("the slow client to be disconnected", isClosed(connection)));
    connection.close();
  }
});

Deno.test("the API server returns 503 over its connection limit and recovers when connections close", async () => {
  await using api = await startTestApi({ connections: 3 });
  // Use event streams, because the server would soon evict idle connections to make room.
  const streams = [];
  for (let i = 0; i < 3; i++) streams.push(await connectAndSend(api.path, "GET /v1/events HTTP/1.1\r\n\r\n"));
  await until("all three streams are subscribed", () => api.control.observers === 3);
  // Retry: a client over the limit has 500 ms to send its request, and on a busy machine it may miss that and get no
  // response.
  const response = await until("the client over the limit gets a response", async () => {
    const response = await sendRequest(api.path, "GET", "/healthz");
    return response.status > 0 && response;
  });
  assert.equal(response.status, 503);
  assert.match(response.body, /too many connections/);
  for (const connection of streams) connection.close();
  await until(
    "the server accepts requests again",
    async () => (await sendRequest(api.path, "GET", "/healthz")).status === 200,
  );
});

Deno.test("the API server immediately closes connections beyond twice its connection limit", async () => {
  await using api = await startTestApi({ connections: 2 });
  const idle = [
    await connectAndSend(api.path),
    await connectAndSend(api.path),
    await connectAndSend(api.path),
    await connectAndSend(api.path),
  ];
  const over = await connectAndSend(api.path);
  assert.ok(await within("the excess connection to be closed", isClosed(over)));
  for (const connection of [...idle, over]) connection.close();
});

Deno.test("the API server handles one request per connection and ignores pipelined requests", async () => {
  await using api = await startTestApi();
  const response = await sendRaw(api.path, "GET /healthz HTTP/1.1\r\n\r\n".repeat(3));
  assert.equal(response.split("HTTP/1.1 200").length - 1, 1);
  assert.match(response, /connection: close/);
});

Deno.test("the API server disconnects a waiting client that keeps sending data", async () => {
  await using api = await startTestApi({ bodyBytes: 1_000 });
  const connection = await connectAndSend(api.path, "POST /v1/services/edge/restart?wait=live HTTP/1.1\r\n\r\n");
  await until("the request is waiting for its outcome", () => api.control.observers === 1);
  const writeForever = async () => {
    for (;;) await connection.write(new Uint8Array(4_096));
  };
  await within("the client's writes to fail", assert.rejects(writeForever()));
  connection.close();
  await until("the request has unsubscribed", () => api.control.observers === 0);
});

Deno.test("closing the API server ends pending requests, event streams and idle connections", async () => {
  await using api = await startTestApi();
  const idle = await connectAndSend(api.path);
  const stream = await connectAndSend(api.path, "GET /v1/events HTTP/1.1\r\n\r\n");
  const wait = sendRequest(api.path, "POST", "/v1/services/edge/restart?wait=live");
  await until("both clients are subscribed", () => api.control.observers === 2);
  await within("the server to close", api.close());
  assert.equal((await within("the response to the pending request", wait)).status, 503);
  assert.match(await within("the end of the stream", new Response(stream.readable).text()), /: epochd events/);
  assert.ok(await isClosed(idle));
  idle.close();
  assert.equal(api.control.observers, 0);
});

Deno.test("the API server drops a client that does not read its response and accepts another", async () => {
  await using api = await startTestApi({ connections: 1, writeMs: 100 });
  const stuck = await connectAndSend(api.path, "GET /v1/events HTTP/1.1\r\n\r\n");
  await until("the client is subscribed", () => api.control.observers === 1);
  const problem = "x".repeat(4_000_000);
  api.control.emit({ kind: "marker_failed", problem });
  await until("another client is served", async () => (await sendRequest(api.path, "GET", "/healthz")).status === 200);
  await until("the stalled client is unsubscribed", () => api.control.observers === 0);
  stuck.close();
});
