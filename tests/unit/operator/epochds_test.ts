import assert from "node:assert/strict";
import type { V1Pod } from "@kubernetes/client-node";
import { PodStatusPoller } from "../../../lib/operator/status_poller.ts";

/** Without an address it is silent at once, and says why; `host` is what it says instead. */
function pod(ready: boolean, host?: string): V1Pod {
  return {
    metadata: { uid: "1" },
    spec: { containers: [{ name: "envoy" }] },
    status: { conditions: [{ type: "Ready", status: ready ? "True" : "False" }], ...(host && { podIP: host }) },
  };
}

Deno.test("Epochds + a pod that was asked before it was Ready is asked again once it is, and then no more often than others", async () => {
  const reads: string[] = [];
  const key = () => {
    throw new Error(`asked ${reads.length}`);
  };
  const epochds = new PodStatusPoller({ port: 1, serverName: "epochd", authority: () => undefined, key });
  for (const one of [pod(false), pod(false, "127.0.0.1"), pod(true, "127.0.0.1"), pod(true, "127.0.0.1")]) {
    const { a } = (await epochds.read([one], () => false))(one);
    reads.push(a?.kind === "silent" ? a.problem : "no silence");
  }
  assert.deepEqual(reads, ["the pod has no IP address yet", "the pod has no IP address yet", "asked 2", "asked 2"]);
});

Deno.test("reading one fleet keeps the cached readings of another", async () => {
  let requests = 0;
  const key = () => {
    throw new Error(`request ${++requests}`);
  };
  const epochds = new PodStatusPoller({ port: 1, serverName: "epochd", authority: () => undefined, key });
  for (const uid of ["a", "b", "a", "b"]) {
    await epochds.read([{ ...pod(true, "127.0.0.1"), metadata: { uid } }], () => false);
  }
  assert.equal(requests, 2);
});
