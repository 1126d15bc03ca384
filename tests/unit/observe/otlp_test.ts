import assert from "node:assert/strict";
import type { HandoffRecord } from "../../../lib/observe/handoff_history/handoff_tracker.ts";
import { readOtelSettings } from "../../../lib/observe/tracing/otel_settings.ts";
import { OtlpExporter } from "../../../lib/observe/tracing/otlp.ts";
import { startCollector } from "../../support/peers/collector.ts";
import { freePorts } from "../../support/ports.ts";
import { until, within } from "../../support/until.ts";

const entry: HandoffRecord = {
  service: "edge",
  handoff: 3,
  from: 4,
  to: 5,
  source: "api",
  requests: ["r1"],
  who: "key ci",
  beganAt: "2026-01-01T00:00:00.000Z",
  outcome: "done",
  bootstrapDigest: "bd",
  binaryDigest: "ed",
  envoyVersion: "1.40.0",
  preflightMs: 80,
  startMs: 170.5,
  liveMs: 260,
  drainMs: 4_000,
};

function parseOtelEnv(env: Record<string, string>) {
  return readOtelSettings((name) => env[name]);
}

function createExporter(endpoint: string, more: Record<string, string> = {}, retryMs = 20) {
  const otel = parseOtelEnv({ OTEL_EXPORTER_OTLP_ENDPOINT: endpoint, ...more });
  if (typeof otel !== "object") assert.fail(String(otel));
  const problems: string[] = [];
  return { problems, otlp: new OtlpExporter({ ...otel, retryMs, onError: (problem) => problems.push(problem) }) };
}

Deno.test("a handoff is exported as one OTLP trace with preflight, start and drain spans", async () => {
  await using collector = startCollector();
  const { otlp, problems } = createExporter(collector.endpoint, {
    OTEL_EXPORTER_OTLP_HEADERS: "authorization=Bearer%20x,x-team=edge",
    OTEL_SERVICE_NAME: "edge-epochd",
    OTEL_RESOURCE_ATTRIBUTES: "k8s.pod.name=p1",
  });
  otlp.enqueueHandoffTrace(entry);
  await otlp.flushWithoutRetry();
  assert.deepEqual(problems, []);
  const [post] = collector.posts;
  assert.deepEqual([post?.path, post?.headers.get("authorization"), post?.headers.get("x-team")], [
    "/v1/traces",
    "Bearer x",
    "edge",
  ]);
  assert.deepEqual(post?.body.resourceSpans[0].resource.attributes, [
    { key: "service.name", value: { stringValue: "edge-epochd" } },
    { key: "k8s.pod.name", value: { stringValue: "p1" } },
  ]);
  const spans = collector.spans();
  assert.deepEqual(spans.map(({ name, tookMs, status }) => [name, tookMs, status.code]), [
    ["handoff", 4_260, 1],
    ["preflight", 80, 1],
    ["start", 170.5, 1],
    ["drain", 4_000, 1],
  ]);
  const [root, ...parts] = spans;
  assert.ok(parts.every(({ traceId, parentSpanId }) => traceId === root?.traceId && parentSpanId === root.spanId));
  assert.match(`${root?.traceId} ${root?.spanId}`, /^[0-9a-f]{32} [0-9a-f]{16}$/);
  assert.equal(root?.attributes["epochd.epoch.to"], "5");
  assert.equal(root?.attributes["epochd.outcome"], "done");
  assert.equal(root?.attributes["epochd.bootstrap.digest"], "bd");
});

Deno.test("a refused handoff sets an error status on the root span and on the span that failed", async () => {
  await using collector = startCollector();
  const { otlp } = createExporter(collector.endpoint);
  const { bootstrapDigest: _b, startMs: _s, liveMs: _l, drainMs: _d, ...rest } = entry;
  otlp.enqueueHandoffTrace({
    ...rest,
    outcome: "failed",
    refusal: { name: "bootstrap_invalid", detail: "no such field" },
  });
  await otlp.flushWithoutRetry();
  assert.deepEqual(collector.spans().map(({ name, status }) => [name, status]), [
    ["handoff", { code: 2, message: "no such field" }],
    ["preflight", { code: 2, message: "no such field" }],
  ]);
});

Deno.test("an unavailable OTLP collector is logged once and receives the queued traces when it recovers", async () => {
  await using collector = startCollector();
  collector.respond = () => new Response("busy", { status: 503 });
  const { otlp, problems } = createExporter(collector.endpoint);
  otlp.enqueueHandoffTrace(entry);
  await until("the export is retried", () => collector.posts.length >= 3);
  otlp.enqueueHandoffTrace({ ...entry, handoff: 4 });
  assert.equal(problems.length, 1);
  assert.match(problems[0]!, /^send traces to http:\/\/127\.0\.0\.1:\d+\/v1\/traces: status 503$/);
  collector.respond = () => new Response("{}");
  const listExportedHandoffs = () =>
    collector.spans().filter(({ name }) => name === "handoff").map(({ attributes }) => attributes["epochd.handoff"]);
  await until("the second handoff is exported", () => listExportedHandoffs().includes("4"));
  await otlp.flushWithoutRetry();
  assert.ok(listExportedHandoffs().includes("3"), listExportedHandoffs().join());
});

Deno.test("the OTLP exporter does not retry a 401, and closes promptly if the collector is down or hangs", async () => {
  await using collector = startCollector();
  collector.respond = () => new Response("", { status: 401 });
  const refused = createExporter(collector.endpoint);
  refused.otlp.enqueueHandoffTrace(entry);
  await refused.otlp.flushWithoutRetry();
  assert.deepEqual([collector.posts.length, refused.problems.length], [1, 1]);
  const [port] = freePorts(1);
  const absent = createExporter(`http://127.0.0.1:${port}`, {}, 60_000);
  absent.otlp.enqueueHandoffTrace(entry);
  await absent.otlp.flushWithoutRetry();
  assert.equal(absent.problems.length, 1);
  const { promise, resolve } = Promise.withResolvers<Response>();
  collector.respond = () => promise;
  const hangs = createExporter(collector.endpoint, { OTEL_EXPORTER_OTLP_TIMEOUT: "100" }, 60_000);
  hangs.otlp.enqueueHandoffTrace(entry);
  try {
    await within("the exporter to close despite the hung collector", hangs.otlp.flushWithoutRetry());
  } finally {
    resolve(new Response(""));
  }
  assert.match(hangs.problems[0]!, /no response within 100 ms$/);
});

Deno.test("the OTLP exporter ignores HTTP_PROXY for a collector on localhost", async () => {
  await using collector = startCollector();
  const lib = (name: string) => import.meta.resolve(`../../../lib/observe/tracing/${name}`);
  const program = `
    const { OtlpExporter } = await import(${JSON.stringify(lib("otlp.ts"))});
    const { readOtelSettings } = await import(${JSON.stringify(lib("otel_settings.ts"))});
    const otlp = new OtlpExporter({ ...readOtelSettings((name) => Deno.env.get(name)), onError: (problem) => { throw new Error(problem); } });
    otlp.enqueueHandoffTrace(${JSON.stringify(entry)});
    await otlp.flushWithoutRetry();`;
  const [dead] = freePorts(1);
  const { code, stderr } = await new Deno.Command(Deno.execPath(), {
    args: ["eval", program],
    env: {
      HTTP_PROXY: `http://127.0.0.1:${dead}`,
      http_proxy: `http://127.0.0.1:${dead}`,
      OTEL_EXPORTER_OTLP_ENDPOINT: collector.endpoint,
    },
  }).output();
  assert.equal(code, 0, new TextDecoder().decode(stderr));
  assert.equal(collector.posts.length, 1);
});

Deno.test("tracing is configured by the standard OTEL_* variables", () => {
  assert.equal(parseOtelEnv({}), undefined);
  assert.equal(parseOtelEnv({ OTEL_EXPORTER_OTLP_ENDPOINT: "http://c:4318", OTEL_SDK_DISABLED: "true" }), undefined);
  assert.equal(parseOtelEnv({ OTEL_EXPORTER_OTLP_ENDPOINT: "http://c:4318", OTEL_TRACES_EXPORTER: "none" }), undefined);
  const resolveEndpoint = (env: Record<string, string>) => {
    const found = parseOtelEnv(env);
    return typeof found === "object" ? found.endpoint : found;
  };
  assert.equal(resolveEndpoint({ OTEL_EXPORTER_OTLP_ENDPOINT: "http://c:4318/" }), "http://c:4318/v1/traces");
  assert.equal(
    resolveEndpoint({
      OTEL_EXPORTER_OTLP_TRACES_ENDPOINT: "http://c:4318/own",
      OTEL_EXPORTER_OTLP_ENDPOINT: "http://d",
    }),
    "http://c:4318/own",
  );
  assert.match(
    String(parseOtelEnv({ OTEL_EXPORTER_OTLP_ENDPOINT: "c:4317" })),
    /^invalid OTLP endpoint c:4317\/v1\/traces: expected a URL/,
  );
  assert.match(
    String(parseOtelEnv({ OTEL_EXPORTER_OTLP_ENDPOINT: "http://c:4317", OTEL_EXPORTER_OTLP_PROTOCOL: "grpc" })),
    /over grpc/,
  );
});
