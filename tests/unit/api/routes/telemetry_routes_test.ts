import assert from "node:assert/strict";
import type { HandoffRecord } from "../../../../lib/observe/handoff_history/handoff_tracker.ts";
import { makeHandoffFacts } from "../support/fake_control.ts";
import { sendRaw, sendRequest, startTestApi } from "../support/test_server.ts";
import { recordHandoff } from "../../../../lib/runtime/journal/history.ts";

const entry: HandoffRecord = {
  service: "edge",
  handoff: 1,
  from: 0,
  to: 1,
  source: "api",
  requests: ["r1"],
  who: "key ci",
  at: "2026-01-01T00:00:00.000Z",
  outcome: "done",
};

Deno.test("GET /metrics returns the Prometheus content type and forbids caching", async () => {
  await using api = await startTestApi();
  const { status, headers, body } = await sendRequest(api.path, "GET", "/metrics");
  assert.equal(status, 200);
  assert.match(headers.get("content-type") ?? "", /^text\/plain; version=0\.0\.4/);
  assert.equal(headers.get("cache-control"), "no-store");
  assert.equal(body, "epochd_ready 1\n");
});

const SCRAPE = "/v1/services/edge/envoy/metrics";

Deno.test("Envoy's metrics are compressed only for a client that accepts gzip", async () => {
  await using api = await startTestApi();
  const scrape = (coding: string) =>
    sendRaw(api.path, `GET ${SCRAPE} HTTP/1.1\r\nhost: localhost\r\naccept-encoding: ${coding}\r\n\r\n`);
  for (const coding of ["gzip", "br, GZIP;q=0.5"]) assert.match(await scrape(coding), /^content-encoding: gzip/m);
  for (const coding of ["identity", "gzip;q=0", "x-gzipped"]) {
    const response = await scrape(coding);
    assert.match(response, /^content-type: text\/plain; version=0\.0\.4/m);
    assert.ok(response.endsWith("\r\n\r\na\r\nenvoy_x 1\n\r\n0\r\n\r\n"), response);
  }
});

Deno.test("a scrape forwards usedonly and filter to Envoy and rejects other parameters", async () => {
  await using api = await startTestApi();
  for (const query of ["", "?usedonly", "?usedonly=&filter=%5Ea%26b"]) {
    await sendRequest(api.path, "GET", SCRAPE + query);
  }
  for (const query of ["?usedonly=false", "?hidden=only", "?filter=a%0d%0a"]) {
    assert.equal((await sendRequest(api.path, "GET", SCRAPE + query)).status, 400, query);
  }
  assert.deepEqual(api.telemetry.scrapeRequests.map(({ usedOnly, filter }) => [usedOnly, filter]), [
    [false, ""],
    [true, ""],
    [true, "^a&b"],
  ]);
});

Deno.test("a stats filter that would be expensive for Envoy to evaluate is rejected", async () => {
  await using api = await startTestApi();
  const fetchStatusForFilter = async (filter: string) =>
    (await sendRequest(api.path, "GET", `${SCRAPE}?filter=${encodeURIComponent(filter)}`)).status;
  for (const filter of ["(.?){999}", "()".repeat(41), "a?".repeat(41), "\\pL", "\\\\a{9}", "\\B".repeat(41)]) {
    assert.equal(await fetchStatusForFilter(filter), 400, filter);
  }
  for (const filter of ["^(cluster|http)\\..*_(total|[45]xx)$", "a\\.".repeat(100), "\\{a\\}"]) {
    assert.equal(await fetchStatusForFilter(filter), 200, filter);
  }
});

Deno.test("a scrape returns 503 if Envoy is unreachable and 404 for an unknown service", async () => {
  await using api = await startTestApi();
  api.telemetry.envoyScrape = { kind: "unavailable", problem: "connection refused" };
  const failed = await sendRequest(api.path, "GET", SCRAPE);
  assert.equal(failed.status, 503);
  assert.match(failed.body, /"detail":"cannot read Envoy's metrics: connection refused"/);
  assert.equal((await sendRequest(api.path, "GET", "/v1/services/nobody/envoy/metrics")).status, 404);
});

Deno.test("a header with bytes from 0x80 to 0x9f is accepted", async () => {
  await using api = await startTestApi();
  assert.equal((await sendRequest(api.path, "GET", "/v1/status", "user-agent: ß Ä €\r\n")).status, 200);
});

Deno.test("every API request is counted once, labelled by route pattern, known method and status", async () => {
  await using api = await startTestApi();
  await sendRequest(api.path, "GET", "/v1/services/edge/epochs");
  await sendRequest(api.path, "GET", "/v1/services/nobody/epochs");
  await sendRequest(api.path, "GET", "/wp-login.php");
  await sendRequest(api.path, "DELETE", "/v1/status");
  await sendRequest(api.path, "BREW", "/v1/status");
  assert.deepEqual(api.telemetry.requests.map(({ route, method, code }) => `${method} ${route} ${code}`), [
    "GET /v1/services/{name}/epochs 200",
    "GET /v1/services/{name}/epochs 404",
    "GET none 404",
    "DELETE none 405",
    "other none 405",
  ]);
});

Deno.test("GET /v1/history returns handoffs and revisions, and can be filtered by kind", async () => {
  await using api = await startTestApi();
  await recordHandoff(api.configFixture.journal, entry);
  const fetchHistory = async (query: string) =>
    JSON.parse((await sendRequest(api.path, "GET", `/v1/history${query}`)).body).entries;
  const [handoff, revision, ...others] = await fetchHistory("");
  assert.deepEqual([handoff, revision.kind, revision.id, others], [
    { kind: "handoff", id: 2, ...entry },
    "revision",
    1,
    [],
  ]);
  assert.equal(revision.document, undefined);
  assert.deepEqual(await fetchHistory("?kind=handoff"), [handoff]);
  assert.deepEqual(await fetchHistory("?kind=revision"), [revision]);
  assert.equal((await sendRequest(api.path, "GET", "/v1/history?kind=rumour")).status, 400);
});

Deno.test("GET /v1/status includes Envoy's connection counts only with connections=true", async () => {
  await using api = await startTestApi();
  api.telemetry.connectionCount = { edge: { active: 5, draining: 2 } };
  const status = async (query: string) => JSON.parse((await sendRequest(api.path, "GET", `/v1/status${query}`)).body);
  assert.equal((await status("")).connections, undefined);
  assert.deepEqual((await status("?connections=true")).connections, { edge: { active: 5, draining: 2 } });
});

Deno.test("GET /v1/events with follow=false ends after the buffered events", async () => {
  await using api = await startTestApi();
  api.control.emit(makeHandoffFacts("r1").began);
  api.control.emit(makeHandoffFacts("r1").live);
  const { body } = await sendRequest(api.path, "GET", "/v1/events?follow=false", "last-event-id: 0\r\n");
  assert.deepEqual(body.match(/^event: .*$/gm), ["event: handoff_began", "event: handoff_live"]);
  assert.equal(api.control.observers, 0);
});

Deno.test("restarts and reloads are attributed to the API caller", async () => {
  await using api = await startTestApi({ acceptMs: 1 });
  await sendRequest(api.path, "POST", "/v1/services/edge/restart");
  assert.deepEqual([...api.telemetry.callers], [["r1", "unix socket"]]);
  await sendRequest(api.path, "POST", "/v1/config/reload");
  assert.ok([...api.telemetry.callers.values()].every((caller) => caller === "unix socket"));
  assert.ok(api.telemetry.callers.size > 1);
});

Deno.test("GET / serves a cacheable page whose Content-Security-Policy allows only its own script", async () => {
  await using api = await startTestApi();
  const { status, headers, body } = await sendRequest(api.path, "GET", "/");
  assert.equal(status, 200);
  const policy = headers.get("content-security-policy") ?? "";
  for (
    const part of [
      "default-src 'none'",
      "connect-src 'self'",
      "frame-ancestors 'none'",
      "script-src 'sha256-",
      "style-src 'sha256-",
    ]
  ) {
    assert.ok(policy.includes(part), policy);
  }
  assert.ok(!policy.includes("unsafe"), policy);
  assert.doesNotMatch(body, /\son\w+=|javascript:|<link[^>]+stylesheet|src="/);
  const [, script = ""] = /<script>([\s\S]*)<\/script>/.exec(body) ?? [];
  const digest = new Uint8Array(await crypto.subtle.digest("SHA-256", new TextEncoder().encode(script)));
  assert.ok(
    policy.includes(`'sha256-${btoa(String.fromCharCode(...digest))}'`),
    "the policy must contain the hash of the page's script",
  );
  const again = await sendRequest(api.path, "GET", "/", `if-none-match: ${headers.get("etag")}\r\n`);
  assert.equal(again.status, 304);
});

Deno.test("cross-site browser requests are rejected and audited, except for following a link to the status page", async () => {
  await using api = await startTestApi();
  const fetchStatusWithHeaders = async (method: string, target: string, headers: string) => {
    const lines = headers.split("|").filter((line) => line !== "").map((line) => `${line}\r\n`).join("");
    return (await sendRequest(api.path, method, target, lines)).status;
  };
  const restart = "/v1/services/edge/restart";
  assert.equal(
    await fetchStatusWithHeaders("POST", restart, "sec-fetch-site: cross-site|origin: https://evil.example"),
    403,
  );
  assert.equal(
    await fetchStatusWithHeaders("POST", restart, "sec-fetch-site: same-site|origin: http://localhost:1"),
    403,
  );
  assert.equal(await fetchStatusWithHeaders("POST", restart, "origin: null"), 403);
  assert.equal(
    await fetchStatusWithHeaders(
      "POST",
      restart,
      "sec-fetch-site: cross-site|sec-fetch-mode: navigate|sec-fetch-dest: document",
    ),
    403,
  );
  assert.equal(await fetchStatusWithHeaders("GET", "/v1/status", "sec-fetch-site: cross-site"), 403);
  // DNS rebinding: if an attacker's host name resolves to this listener, the browser treats the request as same-origin.
  assert.match(await sendRaw(api.path, "GET /v1/status HTTP/1.1\r\nhost: evil.example:9902\r\n\r\n"), /^HTTP\/1.1 403/);
  assert.equal(api.control.triggers.length, 0);
  assert.deepEqual(
    api.logged.flatMap((fact) => fact.kind === "api_audit" ? [fact.outcome] : []),
    [...Array(5).fill("cross_origin_request"), "host_not_allowed"],
  );
  assert.equal(await fetchStatusWithHeaders("GET", "/v1/status", ""), 200);
  assert.equal(
    await fetchStatusWithHeaders(
      "GET",
      "/",
      "sec-fetch-site: cross-site|sec-fetch-mode: navigate|sec-fetch-dest: document",
    ),
    200,
    "a link from another site may open the status page",
  );
});
