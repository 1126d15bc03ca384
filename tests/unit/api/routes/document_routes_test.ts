import assert from "node:assert/strict";
import { binaryHandlers } from "../../../../lib/api/routes/binary_routes.ts";
import { configHandlers } from "../../../../lib/api/routes/config_routes.ts";
import type { ApiContext } from "../../../../lib/api/routes/context.ts";
import { documentHandlers } from "../../../../lib/api/routes/document_routes.ts";
import { telemetryHandlers } from "../../../../lib/api/routes/telemetry_routes.ts";
import { buildOpenApi } from "../../../../lib/api/operations/openapi.ts";
import { operations } from "../../../../lib/api/operations/operations.ts";
import { serviceHandlers } from "../../../../lib/api/routes/service_routes.ts";
import { upgradeHandlers } from "../../../../lib/api/routes/upgrade_routes.ts";
import { configJsonSchema } from "../../../../lib/config/fields/json_schema.ts";
import { configFieldRows } from "../../../../lib/config/fields/schema.ts";
import { sendRequest, startTestApi } from "../support/test_server.ts";

type Json = Record<string, Record<string, unknown>>;

Deno.test("API operations and handlers correspond one to one", () => {
  const context = {} as ApiContext;
  const handlers = {
    ...serviceHandlers(context),
    ...configHandlers(context),
    ...binaryHandlers(context),
    ...documentHandlers(),
    ...telemetryHandlers(context),
    ...upgradeHandlers(context),
  };
  assert.deepEqual(operations.map(({ id }) => id).sort(), Object.keys(handlers).sort());
});

Deno.test("openapi.json is OpenAPI 3.1, contains every operation and has no dangling references", () => {
  const document = buildOpenApi() as unknown as Json & { openapi: string };
  assert.equal(document.openapi, "3.1.0");
  const schemas = Object.keys((document.components as unknown as Json).schemas!);
  for (const [, name] of JSON.stringify(document).matchAll(/"#\/components\/schemas\/(\w+)"/g)) {
    assert.ok(schemas.includes(name!), name);
  }
  for (const { method, path, id } of operations) {
    const operation = document.paths?.[path] as Json | undefined;
    assert.equal(operation?.[method.toLowerCase()]?.operationId, id);
  }
});

Deno.test("the JSON schema of epochd.yaml gives the lifecycle, description and flag of every field", () => {
  const schema = configJsonSchema() as unknown as { properties: Json };
  const service = (schema.properties.services?.additionalProperties as { properties: Json }).properties;
  for (const { field, flag, lifecycle, description } of configFieldRows()) {
    const [section, key] = [field.split(".")[0]!, field.split(".").at(-1)!];
    const described = section === "services" ? service[key] : (schema.properties[section]?.properties as Json)[key];
    assert.deepEqual([described?.["x-lifecycle"], described?.description, described?.["x-flag"]], [
      lifecycle,
      description,
      flag,
    ]);
  }
  assert.equal(service.drain_time?.["x-unit"], "ms");
  assert.equal(service.drain_time?.default, "15s");
  assert.ok(!JSON.stringify(schema).includes("placeholder"));
});

Deno.test("the API serves openapi.json, the configuration schema and a self-contained reference page", async () => {
  await using api = await startTestApi();
  const openapi = await sendRequest(api.path, "GET", "/openapi.json");
  assert.deepEqual(JSON.parse(openapi.body), buildOpenApi());
  const schema = await sendRequest(api.path, "GET", "/v1/config/schema");
  assert.equal(schema.headers.get("content-type"), "application/schema+json");
  assert.deepEqual(JSON.parse(schema.body), configJsonSchema());
  const page = await sendRequest(api.path, "GET", "/reference");
  assert.match(page.headers.get("content-type") ?? "", /^text\/html/);
  for (const { path } of operations) assert.ok(page.body.includes(`<code>${path}</code>`), path);
  assert.doesNotMatch(page.body, /<script|src=|url\(|@import|https?:\/\//);
});
