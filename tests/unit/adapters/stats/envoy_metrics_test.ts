import assert from "node:assert/strict";
import { EnvoyMetrics } from "../../../../lib/adapters/stats/envoy_metrics.ts";
import { until } from "../../../support/until.ts";

Deno.test("scrapes query Envoy one at a time, and not for a client that has left the queue", async () => {
  const steps: string[] = [];
  const mayRespond = Promise.withResolvers<void>();
  await using admin = Deno.serve({ hostname: "127.0.0.1", port: 0, onListen() {} }, async ({ url }) => {
    const filter = new URL(url).searchParams.get("filter");
    steps.push(`begin ${filter}`);
    await mayRespond.promise;
    steps.push(`end ${filter}`);
    return new Response("envoy_x 1\n");
  });
  const metrics = new EnvoyMetrics(() => ({ kind: "tcp", host: "127.0.0.1", port: admin.addr.port }));
  const [staying, leaving] = [new AbortController(), new AbortController()];
  const scrapes = Object.entries({ a: staying, b: leaving, c: staying })
    .map(([filter, { signal }]) => metrics.scrape({ usedOnly: false, filter, clientDisconnected: signal }));
  await until("the first query has arrived", () => steps.length > 0);
  leaving.abort();
  mayRespond.resolve();
  assert.deepEqual((await Promise.all(scrapes)).map(({ kind }) => kind), ["scraped", "unavailable", "scraped"]);
  assert.deepEqual(steps, ["begin a", "end a", "begin c", "end c"]);
});
