import { deepStrictEqual, strictEqual } from "node:assert/strict";
import { queryActiveAndDrainingConnections } from "../../../../lib/adapters/stats/connection_count.ts";
import { EnvoyStats } from "../../../../lib/adapters/stats/envoy_stats.ts";
import { EnvoyAdmin, parseServerInfo, parseStats, sumConnections } from "../../../../lib/adapters/envoy/admin.ts";

const info = {
  version: "abc/1.40.0/Clean/RELEASE/BoringSSL",
  state: "LIVE",
  hot_restart_version: "11.104",
  command_line_options: { restart_epoch: 3 },
  node: { id: "a", extensions: [{ name: "x" }] },
};

const identity = { epoch: 3, state: "LIVE", version: info.version, hotRestartVersion: "11.104" };

/** Runs `act` against a real HTTP server that responds to every request with `body` and `status`. */
async function withStubAdmin<T>(
  body: string,
  status: number,
  act: (admin: EnvoyAdmin, port: number) => Promise<T>,
): Promise<T> {
  const server = Deno.serve({ hostname: "127.0.0.1", port: 0, onListen() {} }, () => new Response(body, { status }));
  try {
    return await act(new EnvoyAdmin(), server.addr.port);
  } finally {
    await server.shutdown();
  }
}

Deno.test("a /server_info response that takes more than a second is still accepted", async () => {
  const respondLate = async () => {
    await new Promise((resolve) => setTimeout(resolve, 1_200));
    return Response.json(info);
  };
  await using server = Deno.serve({ hostname: "127.0.0.1", port: 0, onListen() {} }, respondLate);
  deepStrictEqual(await new EnvoyAdmin().queryIdentity(loopbackAddress(server.addr.port)), {
    kind: "answered",
    identity,
  });
});

const loopbackAddress = (port: number) => ({ kind: "tcp", host: "127.0.0.1", port }) as const;

Deno.test("/server_info is parsed whether it is indented or on one line", () => {
  deepStrictEqual(parseServerInfo(JSON.stringify(info, null, 1)), identity);
  deepStrictEqual(parseServerInfo(JSON.stringify(info)), identity);
  const { node, ...rest } = info;
  deepStrictEqual(parseServerInfo(JSON.stringify({ node, ...rest }, null, 1)), identity);
});

Deno.test("a body that is not a valid /server_info is rejected", () => {
  for (
    const body of [
      "",
      "LIVE\n",
      "[]",
      "{}",
      '{"state":"LIVE"}',
      JSON.stringify({ ...info, state: "HALF" }),
      JSON.stringify({ ...info, version: 1 }),
      JSON.stringify({ ...info, command_line_options: { restart_epoch: "3" } }),
    ]
  ) strictEqual(parseServerInfo(body), undefined, body);
});

Deno.test("a /server_info response from a server that is not Envoy is classified as garbage", async () => {
  const cases: readonly (readonly [string, number])[] = [["<html>", 200], [JSON.stringify(info), 500], ["{}", 200]];
  for (const [body, status] of cases) {
    const result = await withStubAdmin(body, status, (admin, port) => admin.queryIdentity(loopbackAddress(port)));
    strictEqual(result.kind === "silent" ? result.why : result.kind, "garbage", body);
  }
});

Deno.test("the stats parser returns numeric values by name and skips histograms", () => {
  const body = JSON.stringify({
    stats: [{ name: "a", value: 1 }, { histograms: { supported_quantiles: [0] } }, { name: "t", value: "x" }],
  });
  deepStrictEqual([...parseStats(body) ?? []], [["a", 1]]);
  strictEqual(parseStats("a: 1"), undefined);
  strictEqual(parseStats("{}"), undefined);
});

Deno.test("connection totals exclude the admin listener and per-worker stats", () => {
  const stats = new Map([
    ["listener.0.0.0.0_80.downstream_cx_active", 2],
    ["listener.0.0.0.0_80.downstream_cx_total", 20],
    ["listener.0.0.0.0_80.worker_0.downstream_cx_active", 1],
    ["listener.0.0.0.0_80.worker_11.downstream_cx_total", 10],
    ["listener.[__]_443.downstream_cx_active", 3],
    ["listener.[__]_443.downstream_cx_total", 30],
    ["listener.admin.downstream_cx_active", 7],
    ["listener.admin.main_thread.downstream_cx_active", 7],
    ["listener.admin.downstream_cx_total", 70],
    ["listener.worker_0.downstream_cx_active", 4],
    ["listener.worker_0.worker_0.downstream_cx_active", 4],
  ]);
  deepStrictEqual(sumConnections(stats), { active: 9, total: 50 });
});

Deno.test("a drain request fails unless Envoy responds with 200", async () => {
  deepStrictEqual(await withStubAdmin("OK\n", 200, (admin, port) => admin.drain(loopbackAddress(port), "listeners")), {
    ok: true,
    detail: "POST /drain_listeners?graceful: 200 OK",
  });
  deepStrictEqual(
    await withStubAdmin("no\n", 405, (admin, port) => admin.drain(loopbackAddress(port), "fail_health")),
    {
      ok: false,
      detail: "POST /healthcheck/fail: 405 no",
    },
  );
});

Deno.test("gauge queries use type=Gauges, because Envoy applies the filter to every stat on its main thread", async () => {
  const requests: URL[] = [];
  const server = Deno.serve({ hostname: "127.0.0.1", port: 0, onListen() {} }, ({ url }) => {
    if (url.includes("/stats")) requests.push(new URL(url));
    return new Response('{"stats":[]}');
  });
  try {
    await new EnvoyAdmin().queryLoadedResources(loopbackAddress(server.addr.port));
    const stats = new EnvoyStats(new EnvoyAdmin(), () => ({ rollbackOn: "never" }));
    await queryActiveAndDrainingConnections(stats, { admin: loopbackAddress(server.addr.port) }, []);
    // This query also reads connection totals, which are counters.
    await stats.queryConnections(loopbackAddress(server.addr.port));
  } finally {
    await server.shutdown();
  }
  deepStrictEqual(
    requests.filter(({ pathname }) => pathname === "/stats").map(({ searchParams }) => searchParams.get("type")),
    ["Gauges", "Gauges", null],
  );
});
