import assert from "node:assert/strict";
import { until, within } from "../../../support/until.ts";
import { FakeControl, makeHandoffFacts, servingStatus } from "../support/fake_control.ts";
import { sendRequest, startTestApi } from "../support/test_server.ts";

function parseJsonBody(body: string): Record<string, unknown> {
  return JSON.parse(body) as Record<string, unknown>;
}

Deno.test("GET /v1/status returns the supervisor's status and a configuration summary", async () => {
  await using api = await startTestApi();
  const { status, headers, body } = await sendRequest(api.path, "GET", "/v1/status");
  assert.equal(status, 200);
  assert.match(headers.get("content-type") ?? "", /^application\/json/);
  assert.equal(headers.get("content-length"), String(new TextEncoder().encode(body).length));
  assert.deepEqual(parseJsonBody(body), { ...api.control.status(), config: api.configFixture.configuration.summary() });
});

Deno.test("GET /v1/status rounds times to a tenth of a millisecond", async () => {
  await using api = await startTestApi();
  api.control.services = { edge: { ...servingStatus, waiting: { sources: ["api"], forMs: 48.408018000000084 } } };
  const { body } = await sendRequest(api.path, "GET", "/v1/status");
  assert.match(body, /"forMs":48\.4}/);
});

Deno.test("GET /readyz fails while any service is not ready, and GET /healthz still succeeds", async () => {
  await using api = await startTestApi();
  assert.equal((await sendRequest(api.path, "GET", "/healthz")).status, 200);
  assert.equal((await sendRequest(api.path, "GET", "/readyz")).status, 200);
  const core = { ...servingStatus, ready: false, phase: "starting", note: "not LIVE yet" } as const;
  api.control.services = { edge: servingStatus, core };
  const { status, headers, body } = await sendRequest(api.path, "GET", "/readyz");
  assert.equal(status, 503);
  assert.equal(headers.get("content-type"), "application/problem+json");
  assert.equal(parseJsonBody(body).detail, "not ready: core (starting, not LIVE yet)");
  assert.equal((await sendRequest(api.path, "GET", "/healthz")).status, 200);
});

Deno.test("POST restart returns 202 even if the supervisor accepts the request synchronously", async () => {
  const control = new FakeControl();
  control.onTrigger = ({ request }) => control.emit(makeHandoffFacts(request).accepted);
  await using api = await startTestApi({}, control);
  const { status, body } = await sendRequest(api.path, "POST", "/v1/services/edge/restart");
  assert.equal(status, 202);
  assert.deepEqual(parseJsonBody(body), { service: "edge", request: "r1", outcome: "accepted" });
  assert.deepEqual(control.triggers, [{ service: "edge", source: "api", force: false, cold: false, request: "r1" }]);
  assert.equal(control.observers, 0);
});

Deno.test("POST restart forwards the force parameter", async () => {
  await using api = await startTestApi({ acceptMs: 1 });
  await sendRequest(api.path, "POST", "/v1/services/edge/restart?force=true");
  assert.equal(api.control.triggers[0]?.force, true);
});

Deno.test("POST restart with wait responds when the new epoch is LIVE or the predecessor has exited", async () => {
  for (const wait of ["live", "drained"] as const) {
    await using api = await startTestApi();
    const response = sendRequest(api.path, "POST", `/v1/services/edge/restart?wait=${wait}`);
    await until("the restart is requested", () => api.control.triggers.length === 1);
    const facts = makeHandoffFacts("r1");
    let hasResponded = false;
    void response.then(() => hasResponded = true);
    for (const fact of [facts.accepted, facts.began, facts.passed, facts.spawned]) api.control.emit(fact);
    if (wait === "drained") api.control.emit(facts.live);
    await sendRequest(api.path, "GET", "/healthz");
    assert.equal(hasResponded, false);
    api.control.emit(wait === "live" ? facts.live : facts.done);
    const { status, body } = await within("the response", response);
    assert.equal(status, 200);
    const common = { service: "edge", request: "r1", outcome: wait, from: 0, to: 1, tookMs: 300 };
    assert.deepEqual(parseJsonBody(body), wait === "live" ? common : { ...common, drainedMs: 900 });
    assert.equal(api.control.observers, 0);
  }
});

Deno.test("a refused POST restart returns 409 with the name of the refusal", async () => {
  const control = new FakeControl();
  await using api = await startTestApi({}, control);
  for (
    const [wait, fact, name] of [["accepted", "dropped", "stopping"], ["live", "failed", "bootstrap_invalid"]] as const
  ) {
    control.onTrigger = ({ request }) => control.emit(makeHandoffFacts(request)[fact]);
    const { status, headers, body } = await sendRequest(api.path, "POST", `/v1/services/edge/restart?wait=${wait}`);
    assert.equal(status, 409);
    assert.equal(headers.get("content-type"), "application/problem+json");
    const problem = parseJsonBody(body);
    assert.equal(problem.refusal, name);
    assert.equal(problem.type, `urn:epochd:problem:${name}`);
    assert.equal(problem.status, 409);
    assert.equal(problem.service, "edge");
    assert.equal(typeof problem.title, "string");
    assert.equal(typeof problem.detail, "string");
  }
});

Deno.test("POST restart rejects unknown services and invalid parameters without triggering a restart", async () => {
  await using api = await startTestApi();
  const cases = [
    ["/v1/services/nobody/restart", 404, "no service nobody, expected one of: edge"],
    ["/v1/services/edge/restart?wait=soon", 400, "wait=soon: expected accepted, live, drained, probation"],
    ["/v1/services/edge/restart?force=yes", 400, "force=yes: expected true, false"],
    [
      "/v1/services/edge/restart?wiat=live",
      400,
      "unknown parameter wiat: expected wait, force, cold, takeover, dry_run, reason",
    ],
  ] as const;
  for (const [target, status, detail] of cases) {
    const response = await sendRequest(api.path, "POST", target);
    assert.equal(response.status, status);
    assert.equal(parseJsonBody(response.body).detail, detail);
  }
  assert.equal(api.control.triggers.length, 0);
  assert.equal(api.control.observers, 0);
});

Deno.test("POST restart returns 504 with the request id if the wait times out", async () => {
  await using api = await startTestApi({ waitMs: 30 });
  const { status, body } = await sendRequest(api.path, "POST", "/v1/services/edge/restart?wait=live");
  assert.equal(status, 504);
  assert.equal(parseJsonBody(body).request, "r1");
  assert.equal(api.control.observers, 0);
});

Deno.test("POST restart stops waiting when its client disconnects", async () => {
  await using api = await startTestApi();
  const connection = await Deno.connect({ transport: "unix", path: api.path });
  await connection.write(new TextEncoder().encode("POST /v1/services/edge/restart?wait=live HTTP/1.1\r\n\r\n"));
  await until("the request is waiting for its outcome", () => api.control.observers === 1);
  connection.close();
  await until("the request has unsubscribed", () => api.control.observers === 0);
});

Deno.test("the API returns 404 for an unknown path and 405 with an Allow header for a wrong method", async () => {
  await using api = await startTestApi();
  const nothing = await sendRequest(api.path, "GET", "/v2");
  assert.deepEqual([nothing.status, parseJsonBody(nothing.body).title], [404, "not found"]);
  for (
    const [method, target, allow] of [
      ["POST", "/v1/status", "GET"],
      ["DELETE", "/v1/services/edge/restart", "POST"],
      ["DELETE", "/v1/config", "GET, PUT, PATCH"],
    ] as const
  ) {
    const { status, headers } = await sendRequest(api.path, method, target);
    assert.deepEqual([status, headers.get("allow")], [405, allow]);
  }
});

Deno.test("the API logs an internal error and hides its details from the client", async () => {
  const control = new FakeControl();
  control.status = () => {
    throw new Error("secret state");
  };
  await using api = await startTestApi({}, control);
  const { status, body } = await sendRequest(api.path, "GET", "/v1/status");
  assert.equal(status, 500);
  assert.ok(!body.includes("secret"));
  const bug = api.logged.find(({ kind }) => kind === "bug");
  assert.ok(bug?.kind === "bug" && bug.problem.includes("secret state"));
});

Deno.test("POST terminate accepts a draining epoch, and explains any other epoch or service", async () => {
  await using api = await startTestApi();
  api.control.drainingEpochs.add(3);
  const terminate = async (service: string, epoch: string) => {
    const { status, body } = await sendRequest(api.path, "POST", `/v1/services/${service}/epochs/${epoch}/terminate`);
    return [status, parseJsonBody(body).detail ?? parseJsonBody(body)];
  };
  assert.deepEqual(await terminate("edge", "3"), [202, { service: "edge", epoch: 3 }]);
  assert.deepEqual(await terminate("edge", "4"), [409, "epoch 4 is not draining"]);
  assert.deepEqual(await terminate("edge", "-1"), [400, "epoch -1: expected an epoch number, such as 3"]);
  assert.deepEqual(await terminate("core", "3"), [404, "no service core, expected one of: edge"]);
});
