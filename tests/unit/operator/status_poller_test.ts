import assert from "node:assert/strict";
import type { V1Pod } from "@kubernetes/client-node";
import { PodStatusPoller } from "../../../lib/operator/status_poller.ts";

/**
 * Returns a pod with one Envoy container. Without `host` it has no IP, so the operator marks it unresponsive without
 * sending a request.
 */
function makePod(ready: boolean, host?: string): V1Pod {
  return {
    metadata: { uid: "1" },
    spec: { containers: [{ name: "envoy" }] },
    status: { conditions: [{ type: "Ready", status: ready ? "True" : "False" }], podIP: host },
  };
}

Deno.test("the operator polls a pod again as soon as it becomes Ready, and then uses the cached result", async () => {
  const reads: string[] = [];
  const key = () => {
    throw new Error(`request ${reads.length}`);
  };
  const poller = new PodStatusPoller({ port: 1, serverName: "epochd", authority: () => undefined, key });
  for (
    const one of [makePod(false), makePod(false, "127.0.0.1"), makePod(true, "127.0.0.1"), makePod(true, "127.0.0.1")]
  ) {
    const { a } = (await poller.refreshAndGetStatusLookup([one], () => false))(one);
    reads.push(a?.kind === "silent" ? a.problem : "the pod responded");
  }
  assert.deepEqual(reads, ["the pod has no IP address yet", "the pod has no IP address yet", "request 2", "request 2"]);
});

Deno.test("polling one fleet keeps the cached results of another", async () => {
  let requests = 0;
  const key = () => {
    throw new Error(`request ${++requests}`);
  };
  const poller = new PodStatusPoller({ port: 1, serverName: "epochd", authority: () => undefined, key });
  for (const uid of ["a", "b", "a", "b"]) {
    await poller.refreshAndGetStatusLookup([{ ...makePod(true, "127.0.0.1"), metadata: { uid } }], () => false);
  }
  assert.equal(requests, 2);
});
