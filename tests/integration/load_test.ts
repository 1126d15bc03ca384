import assert from "node:assert/strict";
import { until } from "../support/until.ts";
import {
  assertNoFailures,
  assertTerminatedBySuccessors,
  createFixture,
  findEvents,
  waitForHandoff,
} from "./fixture.ts";

const RESTARTS = 20;
const REQUESTS = 20_000;

Deno.test(`${RESTARTS} hot restarts fail none of at least ${REQUESTS} requests on new and keep-alive connections`, async () => {
  await using fixture = createFixture();
  const epochd = await fixture.start({ drainTimeMs: 1_000, parentShutdownTimeMs: 2_000 });
  const traffic = fixture.startTraffic({
    requestsPerSecond: 600,
    newConnectionClients: 4,
    keepAliveClients: 4,
    // The streams are much shorter than the parent shutdown time, so those that span a handoff can complete.
    heldStreams: 2,
    stream: { chunks: 6, everyMs: 100 },
  });
  for (let restart = 1; restart <= RESTARTS; restart++) {
    epochd.signal("SIGHUP");
    await waitForHandoff(epochd, restart);
    // The next SIGHUP arrives while the predecessor is still draining, and is queued.
    await until("the new epoch serves requests", () => traffic.snapshot().epochs.includes(restart));
  }
  await waitForHandoff(epochd, RESTARTS, "done");
  await until("enough requests have been sent", () => traffic.snapshot().requests >= REQUESTS);
  const report = await traffic.stop();
  assertNoFailures(report);
  assert.equal(report.epochs.length, RESTARTS + 1);
  assert.ok(report.reconnects >= RESTARTS, "keep-alive clients must have reconnected to each new epoch");
  assert.ok(report.streamsComplete >= RESTARTS, "streams must have completed during the handoffs");
  epochd.signal("SIGTERM");
  assert.equal((await epochd.exit).code, 0);
  assert.deepEqual(findEvents(epochd, "bug", "handoff_failed", "third_generation", "serving_epoch_died"), []);
  assertTerminatedBySuccessors(epochd, Array.from({ length: RESTARTS }, (_, epoch) => epoch));
});
