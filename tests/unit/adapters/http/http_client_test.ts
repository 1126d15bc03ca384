import assert from "node:assert/strict";
import { HttpConnection, ResponseTimeout } from "../../../../lib/adapters/http/http_client.ts";
import { httpGetText, HttpStatusError } from "../../../../lib/adapters/metrics/admin_connection.ts";
import { readBodyTextWithSizeLimit } from "../../../../lib/base/limited_read.ts";

/** Connects to a new server. `clientPorts` collects the source port of every request that the server receives. */
async function startServerAndConnect(handler: (request: Request) => Response | Promise<Response>) {
  const clientPorts = new Set<number>();
  const server = Deno.serve({ hostname: "127.0.0.1", port: 0, onListen() {} }, (request, { remoteAddr }) => {
    clientPorts.add(remoteAddr.port);
    return handler(request);
  });
  const connection = await HttpConnection.open({ kind: "tcp", host: "127.0.0.1", port: server.addr.port });
  return {
    connection,
    clientPorts,
    async [Symbol.asyncDispose]() {
      connection.close();
      await server.shutdown();
    },
  };
}

Deno.test("a keep-alive connection is reused, also after an error status", async () => {
  await using fixture = await startServerAndConnect(({ url }) =>
    new Response("text", { status: Number(url.slice(-3)) })
  );
  assert.equal(await httpGetText(fixture.connection, "/200", 30_000), "text");
  await assert.rejects(httpGetText(fixture.connection, "/400", 30_000), new HttpStatusError("/400", 400, "text"));
  assert.equal(await httpGetText(fixture.connection, "/200", 30_000), "text");
  assert.equal(fixture.clientPorts.size, 1);
});

Deno.test("the client does not reconnect after the server has closed the connection", async () => {
  await using fixture = await startServerAndConnect(() => new Response("last", { headers: { connection: "close" } }));
  assert.equal(await httpGetText(fixture.connection, "/", 30_000), "last");
  assert.equal(fixture.connection.isOpen, false);
  await assert.rejects(httpGetText(fixture.connection, "/", 30_000));
  assert.equal(fixture.clientPorts.size, 1);
});

Deno.test("a response timeout closes the connection", async () => {
  const response = Promise.withResolvers<Response>();
  await using fixture = await startServerAndConnect(() => response.promise);
  await assert.rejects(fixture.connection.send({ method: "GET", target: "/" }, 20), ResponseTimeout);
  assert.equal(fixture.connection.isOpen, false);
  response.resolve(new Response());
});

Deno.test("an upload arrives complete, with or without a known size", async () => {
  for (const sizeBytes of [6, undefined]) {
    await using fixture = await startServerAndConnect(async (request) => new Response(await request.text()));
    const chunks = ReadableStream.from(["abc", "", "def"].map((text) => new TextEncoder().encode(text)));
    const { body } = await fixture.connection.send({ method: "PUT", target: "/", body: { chunks, sizeBytes } });
    assert.equal(await readBodyTextWithSizeLimit(body, 100), "abcdef");
  }
});
