/**
 * The table of API operations. Routing, authorisation, parameter validation and the OpenAPI document are derived from
 * it.
 *
 * @module
 */

import { TARGET_EXPECTED, TARGET_PATTERN } from "../../runtime/rollback/target.ts";
import { binaryOperations } from "./binary_operations.ts";
import {
  badParameter,
  booleanParameter,
  configChangeResponses,
  defineErrorResponse,
  defineJsonResponse,
  dryRun,
  force,
  jsonBody,
  mergeBody,
  notModified,
  type Operation,
  persist,
  reason,
  refusedByState,
  scrapeParameters,
  unavailable,
  unknownService,
  wait,
  waitTimedOut,
} from "./operation_parts.ts";
import { HISTORY_KINDS } from "../../runtime/journal/history.ts";

export { problemType } from "./operation_parts.ts";
export type { Operation, Parameter, ResponseSpec, SchemaName } from "./operation_parts.ts";

export const operations: readonly Operation[] = [
  {
    id: "status",
    method: "GET",
    path: "/v1/status",
    summary: "Get the status of all services, their epochs and the configuration",
    role: "read",
    query: { connections: booleanParameter("include connection counts from Envoy, cached for one second", "false") },
    headers: ["if-none-match"],
    responses: { 200: defineJsonResponse("the current status", "Status"), 304: notModified, 400: badParameter },
  },
  {
    id: "epochs",
    method: "GET",
    path: "/v1/services/{name}/epochs",
    summary: "List the running epochs of a service, newest first",
    role: "read",
    headers: ["if-none-match"],
    responses: { 200: defineJsonResponse("the running epochs", "Epochs"), 304: notModified, 404: unknownService },
  },
  {
    id: "restart",
    method: "POST",
    path: "/v1/services/{name}/restart",
    summary: "Hot restart a service, whether or not anything changed",
    role: "operate",
    query: {
      wait,
      force,
      cold: booleanParameter(
        "cold restart: drain and stop the serving Envoy, then start a new one; connections are closed",
        "false",
      ),
      takeover: booleanParameter(
        "make this standby slot take over from the pod's other slot; with `cold`, after the other slot's Envoy has exited",
        "false",
      ),
      dry_run: booleanParameter(
        "run the preflight and report which connections would be cut, without restarting",
        "false",
      ),
      reason,
    },
    headers: ["idempotency-key"],
    responses: {
      200: defineJsonResponse("the stage requested by `wait` was reached, or the result of a dry run", "Restarted"),
      202: defineJsonResponse("accepted", "Restarted"),
      400: badParameter,
      404: unknownService,
      409: refusedByState,
      422: defineErrorResponse("Idempotency-Key was already used for a different request"),
      503: unavailable,
      504: waitTimedOut,
    },
  },
  {
    id: "terminateEpoch",
    method: "POST",
    path: "/v1/services/{name}/epochs/{epoch}/terminate",
    summary: "Terminate a draining epoch now, closing its remaining connections",
    role: "operate",
    query: { reason },
    responses: {
      202: defineJsonResponse("the epoch is being terminated", "Terminating"),
      400: badParameter,
      404: unknownService,
      409: refusedByState,
    },
  },
  ...binaryOperations,
  {
    id: "getConfig",
    method: "GET",
    path: "/v1/config",
    summary: "Get the running configuration, including defaults",
    role: "read",
    headers: ["if-none-match"],
    responses: {
      200: defineJsonResponse("the configuration, in a form that PUT accepts unchanged", "Config"),
      304: notModified,
    },
  },
  {
    id: "putConfig",
    method: "PUT",
    path: "/v1/config",
    summary: "Replace the configuration; omitted fields get their defaults",
    role: "admin",
    query: { dry_run: dryRun, wait, force, persist, reason },
    headers: ["if-match"],
    body: { schema: "Config", types: jsonBody, required: true },
    responses: { ...configChangeResponses, 415: defineErrorResponse("unsupported content type") },
  },
  {
    id: "patchConfig",
    method: "PATCH",
    path: "/v1/config",
    summary: "Change part of the configuration (JSON merge patch, RFC 7396); null resets a field or removes a service",
    role: "admin",
    query: { dry_run: dryRun, wait, force, persist, reason },
    headers: ["if-match"],
    body: { schema: "MergePatch", types: mergeBody, required: true },
    responses: { ...configChangeResponses, 415: defineErrorResponse("unsupported content type") },
  },
  {
    id: "getServices",
    method: "GET",
    path: "/v1/config/services",
    summary: "Get the configuration of all services",
    role: "read",
    headers: ["if-none-match"],
    responses: { 200: defineJsonResponse("the services' configurations by name", "Services"), 304: notModified },
  },
  {
    id: "getService",
    method: "GET",
    path: "/v1/config/services/{name}",
    summary: "Get the configuration of one service, including defaults",
    role: "read",
    headers: ["if-none-match"],
    responses: {
      200: defineJsonResponse("the service's running configuration", "Service"),
      304: notModified,
      404: unknownService,
    },
  },
  {
    id: "patchService",
    method: "PATCH",
    path: "/v1/config/services/{name}",
    summary: "Change part of one service's configuration (JSON merge patch, RFC 7396)",
    role: "admin",
    query: { dry_run: dryRun, wait, force, persist, reason },
    headers: ["if-match"],
    body: { schema: "MergePatch", types: mergeBody, required: true },
    responses: { ...configChangeResponses, 404: unknownService, 415: defineErrorResponse("unsupported content type") },
  },
  {
    id: "reload",
    method: "POST",
    path: "/v1/config/reload",
    summary: "Reread epochd.yaml and hot restart every service, as SIGHUP does",
    role: "operate",
    query: { dry_run: dryRun, wait, force, reason },
    headers: ["if-match"],
    responses: configChangeResponses,
  },
  {
    id: "rollback",
    method: "POST",
    path: "/v1/rollback",
    summary: "Undo the last change of a bootstrap, a binary or Envoy's flags, or restore the revision `to`",
    role: "admin",
    query: {
      to: {
        description: "what to restore; by default the newest earlier revision that was not rolled back",
        pattern: TARGET_PATTERN,
        expected: TARGET_EXPECTED,
      },
      service: { description: "roll back only this service", pattern: "^[ -~]{1,100}$", expected: "a service name" },
      dry_run: booleanParameter(
        "run all checks and report the differences; the bootstrap's diff is returned only over the unix socket",
        "false",
      ),
      wait,
      force,
      cold: booleanParameter("use a cold restart instead of a hot restart; connections are closed", "false"),
      reason,
    },
    headers: ["if-match"],
    responses: {
      ...configChangeResponses,
      200: { ...configChangeResponses[200], schema: "RolledBack" },
      202: { ...configChangeResponses[202], schema: "RolledBack" },
      404: defineErrorResponse("no such revision, binary or service, or nothing to undo"),
    },
  },
  {
    id: "upgrade",
    method: "POST",
    path: "/v1/upgrade",
    summary: "Start another epochd executable that takes over all services; progress is reported in the status",
    role: "admin",
    query: { dry_run: booleanParameter("run all checks without starting the new supervisor", "false"), reason },
    body: { schema: "Upgrade", types: jsonBody, required: true },
    responses: {
      200: defineJsonResponse("all checks passed (dry_run)", "Upgraded"),
      202: defineJsonResponse("the new supervisor was started with this pid", "Upgraded"),
      400: badParameter,
      409: refusedByState,
      415: defineErrorResponse("unsupported content type"),
      503: unavailable,
    },
  },
  {
    id: "schema",
    method: "GET",
    path: "/v1/config/schema",
    summary: "Get the JSON Schema of epochd.yaml; x-lifecycle shows how a change to each field takes effect",
    role: "read",
    headers: ["if-none-match"],
    responses: { 200: { description: "JSON Schema 2020-12", type: "application/schema+json" }, 304: notModified },
  },
  {
    id: "history",
    method: "GET",
    path: "/v1/history",
    summary: "List recent handoffs, revisions, crashes and refused configuration changes, newest first",
    role: "read",
    query: {
      kind: {
        description: "which kind of entries to return",
        choices: HISTORY_KINDS,
        default: "all",
      },
    },
    headers: ["if-none-match"],
    responses: {
      200: defineJsonResponse(
        "up to 200 handoffs, and 20 entries of each other kind",
        "History",
      ),
      304: notModified,
      400: badParameter,
    },
  },
  {
    id: "events",
    method: "GET",
    path: "/v1/events",
    summary:
      "Stream events as server-sent events; Last-Event-ID resumes after an event, and 0 replays all buffered events",
    role: "read",
    query: {
      follow: booleanParameter("keep streaming new events; false closes the stream after the buffered ones", "true"),
    },
    headers: ["last-event-id"],
    responses: {
      200: { description: "the event stream", type: "text/event-stream" },
      400: badParameter,
      503: unavailable,
    },
  },
  {
    id: "metrics",
    method: "GET",
    path: "/metrics",
    summary: "Get epochd's metrics in the Prometheus text format",
    role: "read",
    responses: { 200: { description: "the metrics listed in docs/reference/metrics.md", type: "text/plain" } },
  },
  {
    id: "envoyMetrics",
    method: "GET",
    path: "/v1/services/{name}/envoy/metrics",
    summary: "Get the serving Envoy's metrics in the Prometheus text format",
    role: "read",
    query: scrapeParameters,
    responses: {
      200: {
        description: "the format of Envoy's `/stats/prometheus`, gzipped if the client accepts it",
        type: "text/plain",
      },
      400: badParameter,
      404: unknownService,
      503: defineErrorResponse("Envoy is not responding"),
    },
  },
  {
    id: "healthz",
    method: "GET",
    path: "/healthz",
    summary: "Check that the supervisor is responsive",
    role: "read",
    responses: { 200: { description: "the supervisor is responsive", type: "text/plain" } },
  },
  {
    id: "readyz",
    method: "GET",
    path: "/readyz",
    summary: "Check that all services are ready",
    role: "read",
    responses: {
      200: { description: "all services are ready", type: "text/plain" },
      503: defineErrorResponse("at least one service is not ready"),
    },
  },
  {
    id: "openapi",
    method: "GET",
    path: "/openapi.json",
    summary: "Get this API's OpenAPI 3.1 document",
    role: "read",
    headers: ["if-none-match"],
    responses: { 200: { description: "OpenAPI 3.1", type: "application/json" }, 304: notModified },
  },
  {
    id: "reference",
    method: "GET",
    path: "/reference",
    summary: "Get this API's reference as a self-contained HTML page",
    role: "read",
    headers: ["if-none-match"],
    responses: { 200: { description: "an HTML page", type: "text/html" }, 304: notModified },
  },
  {
    id: "page",
    method: "GET",
    path: "/",
    summary: "Get the live status page; it needs no role because it contains no data and prompts for an API key",
    role: "none",
    headers: ["if-none-match"],
    responses: { 200: { description: "an HTML page", type: "text/html" }, 304: notModified },
  },
];

/** Converts an operation's path template to Hono's route syntax. */
export function toHonoRoute({ path }: Operation): string {
  return path.replaceAll(/\{(\w+)\}/g, ":$1");
}

/** Returns whether the operation for this method and request target streams its body instead of buffering it. */
export function hasStreamedBody(method: string, target: string): boolean {
  const path = target.split("?", 1)[0]!;
  return operations.some((operation) =>
    operation.stream !== undefined && operation.method === method && pathPattern(operation).test(path)
  );
}

/** Returns the HTTP methods allowed on a path, or an empty list for an unknown path. */
export function allowedMethods(path: string): readonly string[] {
  return operations.filter((operation) => pathPattern(operation).test(path)).map(({ method }) => method);
}

function pathPattern({ path }: Operation): RegExp {
  return new RegExp(`^${path.replaceAll(".", "\\.").replaceAll(/\{\w+\}/g, "[^/]+")}$`);
}
