import assert from "node:assert/strict";
import { ask } from "../../../../lib/adapters/http/http_question.ts";
import { KeptConnection } from "../../../../lib/adapters/http/kept_connection.ts";

Deno.test("KeptConnection: a piece stays valid during other questions, and the next answer uses its buffer again", async () => {
  await using server = Deno.serve(
    { hostname: "127.0.0.1", port: 0, onListen() {} },
    ({ url }) => new Response(url.at(-1)!.repeat(500)),
  );
  const address = { kind: "tcp", host: "127.0.0.1", port: server.addr.port } as const;
  const kept = await KeptConnection.open(address);
  const buffers = new Set<ArrayBufferLike>();
  try {
    for (const letter of ["a", "b"]) {
      let text = "";
      for await (const piece of kept.get(`/${letter}`, 30_000)) {
        await ask(address, { method: "GET", target: "/x", timeoutMs: 30_000, maxBytes: 4_096 });
        text += new TextDecoder().decode(piece);
        buffers.add(piece.buffer);
      }
      assert.equal(text, letter.repeat(500));
    }
    assert.equal(buffers.size, 1);
  } finally {
    kept.close();
  }
});
