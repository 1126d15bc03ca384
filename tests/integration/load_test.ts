import assert from "node:assert/strict";
import { until } from "../support/until.ts";
import { assertExitedCleanly, assertNoFailures, createFixture, findEvents, waitForHandoff } from "./fixture.ts";

const RESTARTS = 20;
const REQUESTS = 20_000;

Deno.test(`${RESTARTS} hot restarts fail none of at least ${REQUESTS} requests on new and keep-alive connections`, async () => {
  await using fixture = createFixture();
  const epochd = await fixture.start({
    drainTimeMs: 1_000,
    parentShutdownTimeMs: 300_000,
    extraArguments: ["--max-draining-epochs", "10"],
  });
  const traffic = fixture.startTraffic({
    requestsPerSecond: 600,
    newConnectionClients: 4,
    keepAliveClients: 4,
    heldStreams: 2,
    stream: { chunks: 6, everyMs: 100 },
  });
  for (let restart = 1; restart <= RESTARTS; restart++) {
    epochd.signal("SIGHUP");
    await waitForHandoff(epochd, restart);
    // The next SIGHUP usually arrives while the predecessor is still draining.
    await until("the new epoch has served its share of requests", () => {
      const { epochs, requests } = traffic.snapshot();
      return epochs.includes(restart) && requests >= restart * REQUESTS / RESTARTS;
    });
  }
  await until("all predecessors have exited", () => findEvents(epochd, "handoff_done").length === RESTARTS);
  const report = await traffic.stop();
  assertNoFailures(report);
  assert.equal(report.epochs.length, RESTARTS + 1);
  assert.ok(report.reconnects >= RESTARTS, "keep-alive clients must have reconnected to each new epoch");
  assert.ok(report.streamsComplete >= RESTARTS, "streams must have completed during the handoffs");
  epochd.signal("SIGTERM");
  assert.equal((await epochd.exit).code, 0);
  assert.deepEqual(findEvents(epochd, "bug", "handoff_failed", "drain_cut", "serving_epoch_died"), []);
  assertExitedCleanly(epochd, Array.from({ length: RESTARTS }, (_, epoch) => epoch));
});
