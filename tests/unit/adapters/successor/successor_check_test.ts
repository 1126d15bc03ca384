import assert from "node:assert/strict";
import { BLOCKED_STATUS } from "../../../../lib/adapters/envoy/restricted_admin.ts";
import type { AdminResult } from "../../../../lib/adapters/http/admin_request.ts";
import { AdminSuccessorCheck } from "../../../../lib/adapters/successor/successor_check.ts";

type FakeEnvoy = (target: string) => AdminResult;

const reply = (body: string, status = 200): AdminResult => ({ kind: "reply", status, body });
const empty: FakeEnvoy = () => reply("{}");
const dead: FakeEnvoy = () => ({ kind: "none", why: "refused", detail: "connection refused" });

/** Returns the result of the check, and the number of requests that the predecessor got. */
async function compare(predecessor: FakeEnvoy, successor: FakeEnvoy) {
  let requests = 0;
  const check = new AdminSuccessorCheck({
    request(_admin, pid, _method, target) {
      if (pid === 1) requests++;
      return Promise.resolve((pid === 1 ? predecessor : successor)(target));
    },
  });
  const admin = { kind: "unix", path: "admin" } as const;
  return { result: await check.compare({ admin, pid: 1 }, { admin, pid: 2 }), requests };
}

/** Returns an Envoy with one static cluster, whose host has these health flags. Without flags it has no host. */
function withCluster(fields: object, flags?: string): FakeEnvoy {
  const host = flags === undefined ? "" : `c::[::1]:80::health_flags::${flags}\n`;
  const dump = JSON.stringify({ configs: [{ static_clusters: [{ cluster: { name: "c", ...fields } }] }] });
  return (target) => {
    if (target === "/clusters") return reply(`c::observability_name::c\n${host}`);
    return reply(target.includes("static_clusters") ? dump : "{}");
  };
}

Deno.test("a predecessor that does not respond gets one request, and the result is unknown", async () => {
  const result = { kind: "unknown", why: "the predecessor: connection refused" };
  assert.deepEqual(await compare(dead, empty), { result, requests: 1 });
});

Deno.test("a successor that does not respond is unresponsive", async () => {
  assert.equal((await compare(empty, dead)).result.kind, "unresponsive");
});

Deno.test("a blocked admin path makes the result unknown", async () => {
  const blocked: FakeEnvoy = (target) => target === "/clusters" ? reply("", BLOCKED_STATUS) : reply("{}");
  const { result } = await compare(withCluster({}, "healthy"), blocked);
  assert.deepEqual(result, { kind: "unknown", why: "admin.allow_paths blocks /clusters" });
});

Deno.test("hosts that depend on traffic are not compared", async () => {
  const types = ["dynamic_forward_proxy", "aggregate"].map((name) => ({ name: `envoy.clusters.${name}` }));
  for (const fields of [{ type: "ORIGINAL_DST" }, ...types.map((cluster_type) => ({ cluster_type }))]) {
    assert.equal((await compare(withCluster(fields, "healthy"), withCluster(fields))).result.kind, "complete");
  }
  const ejected = withCluster({}, "/failed_outlier_check");
  assert.equal((await compare(withCluster({}, "healthy"), ejected)).result.kind, "complete");
});

Deno.test("a host whose first health check is pending is awaited, and one that has failed it is missing", async () => {
  const healthy = withCluster({}, "healthy");
  let readings = 0;
  const pending: FakeEnvoy = (target) => {
    if (target === "/clusters") readings++;
    // That is longer than the time allowed for a host that has failed.
    return (readings > 8 ? healthy : withCluster({}, "/failed_active_hc/pending_active_hc"))(target);
  };
  assert.equal((await compare(healthy, pending)).result.kind, "complete");
  const { result } = await compare(healthy, withCluster({}, "/failed_active_hc"));
  assert.deepEqual(result, { kind: "incomplete", missing: ["healthy hosts in cluster c"] });
});
