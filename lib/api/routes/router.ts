import { sanitiseLine } from "../../observe/format.ts";
import { type Context, Hono } from "hono";
import { hasRole } from "../../settings/client_role.ts";
import { binaryHandlers } from "./binary_routes.ts";
import { configHandlers } from "./config_routes.ts";
import type { ApiContext, Env, RouteHandler } from "./context.ts";
import { documentHandlers } from "./document_routes.ts";
import { checkSameOrigin } from "../auth/browser_guard.ts";
import type { Identity } from "../auth/client_identity.ts";
import { telemetryHandlers } from "./telemetry_routes.ts";
import { allowedMethods, type Operation, operations, toHonoRoute } from "../operations/operations.ts";
import { parseAndValidateQuery, parseJsonObjectBody } from "../operations/parameters.ts";
import { getProblemName, type HttpProblem, problemResponse } from "../../http/problem_json.ts";
import { serviceHandlers } from "./service_routes.ts";
import { upgradeHandlers } from "./upgrade_routes.ts";

/**
 * Builds the API's router. Each request is authenticated, authorised, validated, handled and, unless it is a GET,
 * audited.
 *
 * @throws {Error} If an operation has no handler.
 */
export function createRouter(context: ApiContext, onBug: (error: Error) => void): Hono<Env> {
  const app = new Hono<Env>();
  const routeOfRequest = new WeakMap<Request, string>();
  app.use(async (c, next) => {
    await next();
    const { method } = c.req;
    const route = routeOfRequest.get(c.req.raw) ?? "none";
    context.telemetry.countRequest({
      route,
      method: labelledMethods.has(method) ? method : "other",
      code: c.res.status,
    });
  });
  const handlers: Readonly<Record<string, RouteHandler>> = {
    ...serviceHandlers(context),
    ...configHandlers(context),
    ...binaryHandlers(context),
    ...documentHandlers(),
    ...telemetryHandlers(context),
    ...upgradeHandlers(context),
  };
  for (const operation of operations) {
    const handle = handlers[operation.id];
    if (handle === undefined) throw new Error(`operation ${operation.id} has no handler`);
    app.on(operation.method, toHonoRoute(operation), (c) => {
      routeOfRequest.set(c.req.raw, operation.path);
      return authorizeHandleAndAuditRequest(c, operation, handle, context);
    });
  }
  app.notFound((c) => {
    // Authenticate first, so that an unknown client cannot discover which routes exist.
    const { role, who } = c.env.identify(c.req.raw);
    const browserProblem = c.env.checkHost?.(c.req.raw);
    if (browserProblem !== undefined) return logDenialAndBuildErrorResponse(context, who, c, browserProblem);
    if (role === undefined) return logDenialAndBuildErrorResponse(context, who, c, unknownClient);
    const methods = allowedMethods(c.req.path);
    if (methods.length === 0) {
      return problemResponse({ status: 404, name: "not_found", detail: `there is no resource at ${c.req.path}` });
    }
    const response = problemResponse({
      status: 405,
      name: "method_not_allowed",
      detail: `${c.req.path} allows only ${methods.join(", ")}`,
    });
    response.headers.set("allow", methods.join(", "));
    return response;
  });
  app.onError((error) => {
    onBug(error);
    return problemResponse({ status: 500, name: "bug", detail: "internal error in epochd; see its log for details" });
  });
  return app;
}

/**
 * The methods that get their own metrics label. Clients can send arbitrary methods, so all others are counted as
 * `other`.
 */
const labelledMethods: ReadonlySet<string> = new Set(["GET", "HEAD", "POST", "PUT", "PATCH", "DELETE", "OPTIONS"]);

const unknownClient: HttpProblem = {
  status: 401,
  name: "unauthorized",
  detail: "expected an API key (Authorization: Bearer ...) or a client certificate that has a role",
};

const tooMany: HttpProblem = {
  status: 503,
  name: "too_many_requests",
  detail: "this client has too many requests in progress, try again",
};

async function authorizeHandleAndAuditRequest(
  c: Context<Env>,
  operation: Operation,
  handle: RouteHandler,
  context: ApiContext,
): Promise<Response> {
  const { identify, checkHost, quota, clientDisconnected } = c.env;
  const identity = identify(c.req.raw);
  const browserProblem = checkHost?.(c.req.raw) ?? checkSameOrigin(c.req.raw);
  if (browserProblem !== undefined) return logDenialAndBuildErrorResponse(context, identity.who, c, browserProblem);
  if (operation.role === "none") return await validateAndHandle(c, operation, handle, identity);
  if (identity.role === undefined) return logDenialAndBuildErrorResponse(context, identity.who, c, unknownClient);
  if (!hasRole(identity.role, operation.role)) {
    const detail =
      `${operation.method} ${c.req.path} needs the role ${operation.role}, this client has ${identity.role}`;
    return logDenialAndBuildErrorResponse(context, identity.who, c, { status: 403, name: "forbidden", detail });
  }
  if (!quota.acquireRequest(identity.subject, clientDisconnected)) {
    return logDenialAndBuildErrorResponse(context, identity.who, c, tooMany);
  }
  const response = await validateAndHandle(c, operation, handle, identity);
  if (operation.method !== "GET") await auditRequest(context, identity, c, response);
  return response;
}

async function validateAndHandle(
  c: Context<Env>,
  operation: Operation,
  handle: RouteHandler,
  identity: Identity,
): Promise<Response> {
  const query = parseAndValidateQuery(operation, c.req.raw);
  if (query instanceof Response) return query;
  const body = await parseJsonObjectBody(operation, c.req.raw);
  if (body instanceof Response) return body;
  return await handle({
    request: c.req.raw,
    name: c.req.param("name") ?? "",
    epoch: c.req.param("epoch") ?? "",
    query,
    body: body.value,
    identity,
    clientDisconnected: c.env.clientDisconnected,
    quota: c.env.quota,
  });
}

function logDenialAndBuildErrorResponse(
  { denials }: ApiContext,
  caller: string,
  c: Context<Env>,
  problem: HttpProblem,
): Response {
  denials.logUnlessRateLimited({
    kind: "api_audit",
    who: caller,
    action: formatAuditAction(c),
    status: problem.status,
    outcome: problem.name,
    ...readAuditReason(c),
  });
  const response = problemResponse(problem);
  if (problem.status === 401) response.headers.set("www-authenticate", 'Bearer realm="epochd"');
  return response;
}

/** Writes a modifying request and its outcome to the audit log. */
async function auditRequest(
  { log }: ApiContext,
  { who, peer }: Identity,
  c: Context<Env>,
  response: Response,
): Promise<void> {
  const { status } = response;
  const text = await response.clone().json().catch(() => ({})) as Readonly<Record<string, unknown>>;
  const outcome = status < 400 ? text.verdict ?? text.outcome ?? "ok" : getProblemName({ type: String(text.type) });
  const dryRun = new URL(c.req.url).searchParams.get("dry_run") === "true";
  log({
    kind: "api_audit",
    who,
    action: formatAuditAction(c),
    status,
    outcome: String(outcome),
    ...(dryRun ? { dryRun } : {}),
    peer,
    ...readAuditReason(c),
  });
}

/** Formats method, path and query for the audit log, without `reason`, which has its own field. */
function formatAuditAction(c: Context<Env>): string {
  const url = new URL(c.req.url);
  url.searchParams.delete("reason");
  return `${c.req.method} ${url.pathname}${url.search}`.slice(0, 256);
}

function readAuditReason(c: Context<Env>): { readonly reason?: string } {
  const reason = new URL(c.req.url).searchParams.get("reason");
  return reason === null || reason === "" ? {} : { reason: sanitiseLine(reason).slice(0, 200) };
}
