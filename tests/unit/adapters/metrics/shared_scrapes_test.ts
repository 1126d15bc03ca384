import assert from "node:assert/strict";
import { SharedScrapes } from "../../../../lib/adapters/metrics/shared_scrapes.ts";
import type { ScrapeRequest } from "../../../../lib/observe/telemetry_source.ts";

/**
 * Simulates scrapes of an Envoy that takes `queryMs` per query, on a virtual clock. Each result carries the number of
 * its query.
 */
function createScrapeSimulation(queryMs: number) {
  let nowMs = 0;
  const timers: { atMs: number; fire: () => void }[] = [];
  const clock = {
    nowMs: () => nowMs,
    wallMs: () => nowMs,
    after(ms: number, fire: () => void) {
      timers.push({ atMs: nowMs + ms, fire });
      return () => {};
    },
  };
  const queries: string[] = [];
  const scrapes = new SharedScrapes(async ({ filter }) => {
    const problem = String(queries.push(filter));
    await new Promise<void>((resolve) => clock.after(queryMs, resolve));
    return { kind: "unavailable", problem };
  }, clock);
  return {
    queries,
    scrapes,
    /** Starts a scrape and returns an object that is filled in when the scrape finishes. */
    scrape(request: Partial<ScrapeRequest> = {}) {
      const result: { query?: string; atMs?: number } = {};
      const { signal: clientDisconnected } = new AbortController();
      void scrapes.scrape({ usedOnly: false, filter: "", isAuthenticated: false, clientDisconnected, ...request })
        .then((scrape) => Object.assign(result, { query: "problem" in scrape && scrape.problem, atMs: nowMs }));
      return result;
    },
    async advance(ms: number) {
      for (const untilMs = nowMs + ms;; nowMs += 10) {
        for (let tick = 0; tick < 10; tick++) {
          await Promise.resolve();
          for (const due of timers.filter(({ atMs }) => atMs <= nowMs)) {
            timers.splice(timers.indexOf(due), 1)[0]!.fire();
          }
        }
        if (nowMs >= untilMs) return;
      }
    },
  };
}

Deno.test("concurrent scrapes share one query", async () => {
  const envoy = createScrapeSimulation(1_000);
  const first = envoy.scrape();
  await envoy.advance(500);
  const second = envoy.scrape();
  await envoy.advance(10_000);
  assert.deepEqual([first, second], [{ query: "1", atMs: 1_000 }, { query: "1", atMs: 1_000 }]);
  assert.equal(envoy.queries.length, 1);
});

Deno.test("unauthenticated scrapes use at most a quarter of Envoy's time, however many arrive", async () => {
  const envoy = createScrapeSimulation(1_000);
  for (let count = 0; count < 400; count++) {
    envoy.scrape();
    await envoy.advance(100);
  }
  assert.equal(envoy.queries.length, 11, "expected one query every 4 s, from 0 s to 40 s");
});

Deno.test("a throttled scrape waits up to a second for a new query, and otherwise gets the last result", async () => {
  const envoy = createScrapeSimulation(1_000);
  envoy.scrape();
  await envoy.advance(2_000);
  const early = envoy.scrape();
  await envoy.advance(1_500);
  const late = envoy.scrape();
  await envoy.advance(2_000);
  assert.deepEqual([early, late], [{ query: "1", atMs: 2_000 }, { query: "2", atMs: 5_000 }]);
});

Deno.test("a queue of filtered scrapes delays neither unfiltered nor authenticated scrapes", async () => {
  const envoy = createScrapeSimulation(1_000);
  for (let count = 0; count < 20; count++) envoy.scrape({ filter: `a${count}` });
  await envoy.advance(1_500);
  const others = [
    envoy.scrape(),
    envoy.scrape({ usedOnly: true }),
    envoy.scrape({ filter: "b", isAuthenticated: true }),
  ];
  await envoy.advance(1_000);
  assert.deepEqual(others.map(({ atMs }) => atMs), [2_500, 2_500, 2_500]);
});

Deno.test("a query is not sent if all its clients have disconnected", async () => {
  const envoy = createScrapeSimulation(1_000);
  const client = new AbortController();
  for (const filter of ["a", "b"]) envoy.scrape({ filter, clientDisconnected: client.signal });
  envoy.scrape({ filter: "c" });
  client.abort();
  await envoy.advance(20_000);
  assert.deepEqual(envoy.queries, ["a", "c"]);
});

Deno.test("a new epoch is queried immediately, regardless of the previous epoch's throttling", async () => {
  const envoy = createScrapeSimulation(1_000);
  envoy.scrape();
  await envoy.advance(1_500);
  envoy.scrapes.onEpochLive();
  const next = envoy.scrape();
  await envoy.advance(1_000);
  assert.deepEqual(next, { query: "2", atMs: 2_500 });
});
