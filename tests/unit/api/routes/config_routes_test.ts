import assert from "node:assert/strict";
import { until, within } from "../../../support/until.ts";
import { FakeControl, makeHandoffFacts } from "../support/fake_control.ts";
import { type RawHttpResponse, sendRequest, startTestApi, type TestApiServer } from "../support/test_server.ts";

function parseJsonBody(response: RawHttpResponse): Record<string, unknown> {
  return JSON.parse(response.body) as Record<string, unknown>;
}

function patchEdgeService(api: TestApiServer, body: unknown, query = "", headers = ""): Promise<RawHttpResponse> {
  return sendRequest(api.path, "PATCH", `/v1/config/services/edge${query}`, headers, body);
}

Deno.test("GET of the configuration returns an ETag, and 304 if If-None-Match matches it", async () => {
  await using api = await startTestApi();
  const config = await sendRequest(api.path, "GET", "/v1/config");
  const services = await sendRequest(api.path, "GET", "/v1/config/services");
  const edge = await sendRequest(api.path, "GET", "/v1/config/services/edge");
  assert.deepEqual([config.status, services.status, edge.status], [200, 200, 200]);
  assert.deepEqual(parseJsonBody(config).services, parseJsonBody(services));
  assert.deepEqual(parseJsonBody(services).edge, parseJsonBody(edge));
  assert.equal(parseJsonBody(edge).drain_time, "10s");
  assert.equal(parseJsonBody(edge).max_draining_epochs, 3);
  const targets = { "/v1/config": config, "/v1/config/services": services, "/v1/config/services/edge": edge };
  for (const [target, { headers }] of Object.entries(targets)) {
    const etag = headers.get("etag") ?? "";
    assert.match(etag, /^"[0-9a-f]{32}"$/);
    const again = await sendRequest(api.path, "GET", target, `if-none-match: W/${etag}\r\n`);
    assert.deepEqual([again.status, again.body, again.headers.get("etag")], [304, "", etag]);
  }
  for (
    const target of ["/v1/history", "/v1/config/schema", "/v1/status", "/v1/services/edge/epochs", "/openapi.json"]
  ) {
    assert.ok((await sendRequest(api.path, "GET", target)).headers.has("etag"), target);
  }
  assert.equal((await sendRequest(api.path, "GET", "/v1/config/services/nobody")).status, 404);
});

Deno.test("PATCH of a service is a merge patch in which null resets a field to its default", async () => {
  await using api = await startTestApi();
  const set = await patchEdgeService(api, { watchdog: "5s", drain_time: null });
  assert.equal(set.status, 202);
  assert.equal(parseJsonBody(set).verdict, "hot_restart");
  const edge = parseJsonBody(await sendRequest(api.path, "GET", "/v1/config/services/edge"));
  assert.deepEqual([edge.watchdog, edge.drain_time], ["5s", "15s"]);
  const dynamic = await patchEdgeService(api, { watchdog: null });
  assert.deepEqual([dynamic.status, parseJsonBody(dynamic).verdict], [200, "dynamic"]);
  const unchanged = await patchEdgeService(api, { watchdog: "10s" });
  assert.deepEqual([unchanged.status, parseJsonBody(unchanged).verdict], [200, "unchanged"]);
  assert.equal((await sendRequest(api.path, "PATCH", "/v1/config/services/nobody", "", {})).status, 404);
});

Deno.test("PUT accepts the document that GET returned and does not write defaults to epochd.yaml", async () => {
  await using api = await startTestApi();
  const got = await sendRequest(api.path, "GET", "/v1/config");
  const same = await sendRequest(api.path, "PUT", "/v1/config", "", got.body);
  assert.deepEqual([same.status, parseJsonBody(same).verdict], [200, "unchanged"]);
  const before = api.configFixture.readYaml();
  const config = parseJsonBody(got) as { log: { level: string }; services: Record<string, Record<string, unknown>> };
  config.log.level = "debug";
  const changed = await sendRequest(api.path, "PUT", "/v1/config", `if-match: ${got.headers.get("etag")}\r\n`, config);
  assert.deepEqual([changed.status, parseJsonBody(changed).persisted], [200, true]);
  assert.equal(api.configFixture.readYaml(), before.replace("level: info", "level: debug"));
  delete config.services.core;
  const removed = await sendRequest(api.path, "PUT", "/v1/config", "", config);
  assert.equal((parseJsonBody(removed).services as Record<string, { action: string }>).core?.action, "remove");
});

Deno.test("changing a static setting returns 409 with the field, both values, the reason and a remedy", async () => {
  await using api = await startTestApi();
  const response = await patchEdgeService(api, { base_id: 9 });
  assert.equal(response.status, 409);
  assert.equal(response.headers.get("content-type"), "application/problem+json");
  const { type, fields, detail } = parseJsonBody(response);
  assert.equal(type, "urn:epochd:problem:static_parameter");
  const [field] = fields as Record<string, unknown>[];
  assert.deepEqual([field?.field, field?.running, field?.asked], ["services.edge.base_id", 1, 9]);
  assert.ok(typeof field?.why === "string" && typeof field?.remedy === "string");
  assert.match(String(detail), /services\.edge\.base_id is 1 and cannot be changed to 9/);
});

Deno.test("an invalid configuration returns 422, a body that is not a JSON object 400, and another content type 415", async () => {
  await using api = await startTestApi();
  const invalid = await patchEdgeService(api, { drain_tim: "5s", on_hang: "x" });
  assert.equal(invalid.status, 422);
  assert.equal((parseJsonBody(invalid).problems as unknown[]).length, 2);
  for (const body of ["{", "[]", "3", "null", '"x"', `${'{"a":'.repeat(40)}1${"}".repeat(40)}`]) {
    const { status } = await patchEdgeService(api, body);
    assert.equal(status, 400, body);
  }
  assert.equal((await patchEdgeService(api, "")).status, 415);
  assert.equal((await sendRequest(api.path, "PUT", "/v1/config", "content-type: text/plain\r\n", {})).status, 415);
  for (const to of ["0", "../x", "abcd", "ABCDABCD"]) {
    assert.equal((await sendRequest(api.path, "POST", `/v1/rollback?to=${to}`)).status, 400, to);
  }
  assert.equal((await sendRequest(api.path, "POST", "/v1/rollback?to=99")).status, 404);
  assert.deepEqual(api.logged.filter(({ kind }) => kind === "bug"), []);
});

Deno.test("a stale or weak If-Match tag returns 412, and * always matches", async () => {
  await using api = await startTestApi();
  const config = (await sendRequest(api.path, "GET", "/v1/config")).headers.get("etag")!;
  const edge = (await sendRequest(api.path, "GET", "/v1/config/services/edge")).headers.get("etag")!;
  for (const tag of ['"0123"', `W/${edge}`, "garbage"]) {
    const response = await patchEdgeService(api, { watchdog: "9s" }, "", `if-match: ${tag}\r\n`);
    assert.deepEqual([response.status, parseJsonBody(response).title], [412, "etag differs"], tag);
  }
  const other = await sendRequest(api.path, "PATCH", "/v1/config", `if-match: ${edge}\r\n`, { log: { level: "warn" } });
  assert.equal(other.status, 412, "the ETag of one service must not match the whole configuration");
  assert.equal((await patchEdgeService(api, { watchdog: "5s" }, "", `if-match: "x", ${edge}\r\n`)).status, 200);
  assert.equal((await patchEdgeService(api, { watchdog: "6s" }, "", `if-match: ${config}\r\n`)).status, 412);
  const changed = await patchEdgeService(api, { watchdog: "6s" }, "", "if-match: *\r\n");
  const now = (await sendRequest(api.path, "GET", "/v1/config")).headers.get("etag");
  assert.equal(changed.headers.get("etag"), now);
});

Deno.test("dry_run reports the effect of a change without applying it", async () => {
  await using api = await startTestApi();
  const response = await patchEdgeService(api, { drain_time: "20s" }, "?dry_run=true&wait=live");
  assert.equal(response.status, 200);
  const { dryRun, verdict, services } = parseJsonBody(response);
  assert.deepEqual([dryRun, verdict], [true, "hot_restart"]);
  assert.deepEqual(services, { edge: { action: "hot_restart", connections: 7 }, core: { action: "none" } });
  assert.equal(parseJsonBody(await sendRequest(api.path, "GET", "/v1/config/services/edge")).drain_time, "10s");
  assert.deepEqual(api.control.triggers, []);
});

Deno.test("wait=live responds when the new epoch serves, or with 409 if the handoff fails, keeping the new configuration", async () => {
  await using api = await startTestApi();
  const waiting = patchEdgeService(api, { drain_time: "20s" }, "?wait=live");
  await until("the first restart is requested", () => api.control.triggers.length === 1);
  api.control.emit(makeHandoffFacts("r1").accepted);
  api.control.emit(makeHandoffFacts("r1").live);
  const response = await within("the response", waiting);
  assert.equal(response.status, 200);
  const { edge } = parseJsonBody(response).services as Record<string, Record<string, unknown>>;
  assert.deepEqual([edge?.outcome, edge?.from, edge?.to], ["live", 0, 1]);
  const failing = patchEdgeService(api, { drain_time: "21s" }, "?wait=drained");
  await until("the second restart is requested", () => api.control.triggers.length === 2);
  api.control.emit(makeHandoffFacts("r2").failed);
  const failed = await within("the response", failing);
  assert.deepEqual([failed.status, parseJsonBody(failed).refusal], [409, "bootstrap_invalid"]);
  assert.match(
    String(parseJsonBody(failed).detail),
    /^the settings were applied, but the new epoch of service edge failed/,
  );
  assert.equal(parseJsonBody(await sendRequest(api.path, "GET", "/v1/config/services/edge")).drain_time, "21s");
  assert.equal(api.control.observers, 0);
});

Deno.test("POST reload restarts every service, and GET history lists patches, rollbacks and refusals", async () => {
  const control = new FakeControl();
  control.services = { edge: control.services.edge!, core: control.services.edge! };
  await using api = await startTestApi({}, control);
  const reloaded = await sendRequest(api.path, "POST", "/v1/config/reload");
  assert.equal(reloaded.status, 202);
  assert.deepEqual(control.triggers.map(({ service }) => service), ["edge", "core"]);
  const { epochs } = api.configFixture;
  epochs.finish();
  await patchEdgeService(api, { drain_time: "20s" });
  epochs.finish();
  for (const query of ["", "?to=2"]) {
    const back = await sendRequest(api.path, "POST", `/v1/rollback${query}`);
    assert.deepEqual([back.status, parseJsonBody(back).verdict], [202, "hot_restart"]);
    epochs.finish();
  }
  const entries = parseJsonBody(await sendRequest(api.path, "GET", "/v1/history")).entries as Record<string, unknown>[];
  assert.deepEqual(entries.map(({ id, source, state }) => [id, source, state]), [
    [4, "rollback", "running"],
    [3, "rollback", "rolled_back"],
    [2, "patch", "rolled_back"],
    [1, "start", "replaced"],
  ]);
  assert.match(String(entries[0]?.at), /^\d{4}-\d\d-\d\dT/);
  await patchEdgeService(api, { base_id: 9 });
  await patchEdgeService(api, { base_id: 8 }, "?dry_run=true");
  const { entries: refusals } = parseJsonBody(await sendRequest(api.path, "GET", "/v1/history?kind=refusal"));
  const [refused, ...others] = refusals as { who: string; source: string; refusal: { name: string } }[];
  assert.match(String(refused?.who), /^uid \d+, gid \d+, pid \d+/);
  assert.deepEqual([refused?.source, refused?.refusal.name], ["patch", "static_parameter"]);
  assert.deepEqual(others, [], "a refused dry run must not be recorded");
  assert.deepEqual(parseJsonBody(await sendRequest(api.path, "GET", "/v1/history?kind=handoff")).entries, []);
});

Deno.test("the audit log records the caller, action and outcome of every write, and no reads", async () => {
  await using api = await startTestApi();
  await sendRequest(api.path, "GET", "/v1/config");
  await patchEdgeService(api, { watchdog: "5s" });
  await patchEdgeService(api, { base_id: 7 }, "?dry_run=true");
  await sendRequest(api.path, "POST", "/v1/services/nobody/restart");
  const audit = api.logged.flatMap((fact) => fact.kind === "api_audit" ? [fact] : []);
  assert.deepEqual(audit.map(({ dryRun }) => dryRun), [undefined, true, undefined]);
  const process = new RegExp(`^uid ${Deno.uid()}, gid ${Deno.gid()}, pid ${Deno.pid} \\(`);
  for (const { peer } of audit) assert.match(peer ?? "", process);
  assert.deepEqual(audit.map(({ who, action, status, outcome }) => [who, action, status, outcome]), [
    ["unix socket", "PATCH /v1/config/services/edge", 200, "dynamic"],
    ["unix socket", "PATCH /v1/config/services/edge?dry_run=true", 409, "static_parameter"],
    ["unix socket", "POST /v1/services/nobody/restart", 404, "unknown_service"],
  ]);
});

Deno.test("a repeated Idempotency-Key replays the outcome, and is rejected with a different request", async () => {
  await using api = await startTestApi({ acceptMs: 20 });
  const key = "idempotency-key: deploy-17\r\n";
  const first = await sendRequest(api.path, "POST", "/v1/services/edge/restart", key);
  assert.deepEqual([first.status, parseJsonBody(first).request], [202, "r1"]);
  api.control.emit(makeHandoffFacts("r1").accepted);
  api.control.emit(makeHandoffFacts("r1").live);
  const again = await sendRequest(api.path, "POST", "/v1/services/edge/restart?wait=live", key);
  assert.deepEqual([again.status, parseJsonBody(again).request, parseJsonBody(again).outcome], [200, "r1", "live"]);
  assert.equal(again.headers.get("idempotency-replayed"), "true");
  assert.equal(api.control.triggers.length, 1);
  const other = await sendRequest(api.path, "POST", "/v1/services/edge/restart?force=true", key);
  assert.deepEqual([other.status, parseJsonBody(other).title], [422, "idempotency key reused"]);
  const long = await sendRequest(
    api.path,
    "POST",
    "/v1/services/edge/restart",
    `idempotency-key: ${"x".repeat(256)}\r\n`,
  );
  assert.equal(long.status, 400);
  assert.equal(
    (await sendRequest(api.path, "POST", "/v1/services/edge/restart", "idempotency-key: n\r\n")).status,
    202,
  );
  assert.equal(api.control.triggers.length, 2);
});

Deno.test("GET epochs lists the epochs of one service", async () => {
  await using api = await startTestApi();
  const response = await sendRequest(api.path, "GET", "/v1/services/edge/epochs");
  assert.deepEqual(parseJsonBody(response), { service: "edge", epochs: [] });
  assert.equal((await sendRequest(api.path, "GET", "/v1/services/constructor/epochs")).status, 404);
});
