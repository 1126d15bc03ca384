import assert from "node:assert/strict";
import { HttpConnection, ResponseTimeout } from "../../../../lib/adapters/http/http_client.ts";
import { readBodyTextWithSizeLimit } from "../../../../lib/base/limited_read.ts";

/** Connects to a new server. */
async function startServerAndConnect(handler: (request: Request) => Response | Promise<Response>) {
  const server = Deno.serve({ hostname: "127.0.0.1", port: 0, onListen() {} }, handler);
  const connection = await HttpConnection.open({ kind: "tcp", host: "127.0.0.1", port: server.addr.port });
  return {
    connection,
    async [Symbol.asyncDispose]() {
      connection.close();
      await server.shutdown();
    },
  };
}

Deno.test("a response timeout closes the connection", async () => {
  const response = Promise.withResolvers<Response>();
  await using fixture = await startServerAndConnect(() => response.promise);
  await assert.rejects(fixture.connection.send({ method: "GET", target: "/" }, 20), ResponseTimeout);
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
