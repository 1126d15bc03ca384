// What a real Envoy can't show: how far it is ahead of the client.
import assert from "node:assert/strict";
import { EnvoyMetrics } from "../../../../lib/adapters/metrics/envoy_metrics.ts";
import { SumsFile } from "../../../../lib/adapters/metrics/sums_file.ts";
import { AdminHolder } from "../../../../lib/adapters/sockets/admin_holder.ts";
import type { AdminAddress, Epoch } from "../../../../lib/core/model/epoch.ts";
import { tempDir } from "../../../support/tempdir.ts";
import { pause, until, within } from "../../../support/until.ts";

const PIECES = 150;
/** 9 MB in all, as 50,000 series have. */
const PIECE = new TextEncoder().encode(
  `# TYPE envoy_x counter\n${'envoy_x{envoy_cluster_name="some-service-of-some-namespace"} 1\n'.repeat(950)}`,
);
/** The kernel's buffers and some pieces. */
const MOST_AHEAD = 1_000_000;

/** An admin that answers each question with these pieces, as fast as they are read. */
function serveText(path: string) {
  const listener = Deno.listen({ transport: "unix", path });
  let written = 0;
  const answer = async (connection: Deno.Conn) => {
    const write = async (bytes: Uint8Array) => {
      for (let done = 0; done < bytes.length;) done += await connection.write(bytes.subarray(done));
    };
    const encode = (text: string) => new TextEncoder().encode(text);
    while (await connection.read(new Uint8Array(4_096)) !== null) {
      await write(encode("HTTP/1.1 200 OK\r\ntransfer-encoding: chunked\r\n\r\n"));
      for (let count = 0; count < PIECES; count++) {
        await write(encode(`${PIECE.length.toString(16)}\r\n`));
        await write(PIECE);
        await write(encode("\r\n"));
        written += PIECE.length;
      }
      await write(encode("0\r\n\r\n"));
    }
    connection.close();
  };
  const answered: Promise<void>[] = [];
  const accepting = (async () => {
    for await (const connection of listener) answered.push(answer(connection));
  })();
  return {
    get written() {
      return written;
    },
    async [Symbol.asyncDispose]() {
      listener.close();
      await accepting;
      await Promise.all(answered);
    },
  };
}

function metricsOf(admin: AdminAddress, stateDir: string) {
  const metrics = new EnvoyMetrics({
    holder: new AdminHolder(),
    file: new SumsFile(stateDir),
    problem: (problem) => assert.fail(problem),
  });
  return { metrics, epoch: { number: 0, attempt: 1, pid: Deno.pid, plan: { admin } } as Epoch };
}

Deno.test("a scrape is held in pieces: Envoy's text comes as fast as the client takes it, and never as a whole", async () => {
  await using directory = tempDir();
  const admin = { kind: "unix", path: directory.at("admin") } as const;
  await using envoy = serveText(admin.path);
  const { metrics, epoch } = metricsOf(admin, directory.path);
  const scrape = await metrics.scrape(epoch, new AbortController().signal);
  if ("problem" in scrape) assert.fail(scrape.problem);
  let [taken, ahead] = [0, 0];
  for await (const piece of scrape.text) {
    taken += piece.length;
    // A client that waits a moment: what is not held back comes then.
    if (taken < 1_000_000) await pause(20);
    ahead = Math.max(ahead, envoy.written - taken);
  }
  metrics.close();
  assert.equal(taken, PIECES * PIECE.length);
  assert.ok(ahead < MOST_AHEAD, `${ahead} bytes were held`);
});

Deno.test("a client that leaves without reading the response does not block the next scrape", async () => {
  await using directory = tempDir();
  const admin = { kind: "unix", path: directory.at("admin") } as const;
  await using envoy = serveText(admin.path);
  const { metrics, epoch } = metricsOf(admin, directory.path);
  const client = new AbortController();
  assert.ok("text" in await metrics.scrape(epoch, client.signal));
  await until("Envoy has written a piece", () => envoy.written > 0);
  client.abort();
  try {
    const next = await within("the next scrape", metrics.scrape(epoch, new AbortController().signal));
    if ("problem" in next) assert.fail(next.problem);
    assert.equal((await new Response(next.text).bytes()).length, PIECES * PIECE.length);
  } finally {
    metrics.close();
  }
});
