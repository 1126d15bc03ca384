import type { WaitingStatus } from "../../core/status/status.ts";
import type { Control, SupervisorStatus } from "../../runtime/control.ts";
import type { ApiContext, RouteHandler, ValidatedRequest } from "./context.ts";
import { createEventStream, parseLastEventId } from "./event_stream.ts";
import { IdempotencyKeys } from "./idempotency.ts";
import { jsonResponse, toJsonWithRoundedMs } from "../../http/json.ts";
import type { Outcome, WaitStage } from "./outcome.ts";
import { epochPattern } from "../operations/operation_parts.ts";
import { addEtagOrRespondNotModified, badRequest } from "../operations/parameters.ts";
import { problemResponse, refusalResponse } from "../../http/problem_json.ts";
import { createOutcomeWaiter, getWaitTimeoutMs } from "./wait.ts";
import { digestJson } from "../../runtime/configuration/config_summary.ts";
import type { RequestOptions } from "../../core/model/desired.ts";

/** Returns the handlers for status, epochs, restarts, drains, events and health checks, keyed by operation id. */
export function serviceHandlers(context: ApiContext): Readonly<Record<string, RouteHandler>> {
  const { control, configuration } = context;
  const keys = new IdempotencyKeys();
  return {
    healthz: () => textResponse("ok\n"),
    readyz: () => readinessResponse(context),
    status: async ({ request, query }) => {
      const connections = query.connections === "true" ? await context.telemetry.connections() : undefined;
      const { status: upgrade, runningExecutable: executable } = context.upgrade ?? {};
      const status: SupervisorStatus = {
        ...control.status(),
        config: configuration.summary(),
        executable: executable || undefined,
        upgrade,
        connections,
      };
      return addEtagOrRespondNotModified(request, digestJson(toJsonWithRoundedMs(status)), jsonResponse(status));
    },
    epochs: ({ request, name }) => {
      const { services } = control.status();
      if (!Object.hasOwn(services, name)) return unknownServiceResponse(name, Object.keys(services));
      const body = { service: name, epochs: services[name]!.epochs };
      return addEtagOrRespondNotModified(request, digestJson(toJsonWithRoundedMs(body)), jsonResponse(body));
    },
    restart: (call) => handleRestart(context, keys, call),
    terminateEpoch: ({ name: service, epoch: given }) => {
      if (!epochPattern.test(given)) return badRequest(`epoch ${given}: expected an epoch number, such as 3`);
      const { services } = control.status();
      if (!Object.hasOwn(services, service)) return unknownServiceResponse(service, Object.keys(services));
      const epoch = Number(given);
      const refusal = control.terminateDrainingEpoch(service, epoch);
      return refusal === undefined ? jsonResponse({ service, epoch }, 202) : refusalResponse(refusal, service);
    },
    events: ({ request, query, clientDisconnected: signal, identity, quota }) => {
      const { heartbeatMs, backlogEvents } = context.limits;
      const full = quota.acquireStream(identity.subject, signal);
      if (full !== undefined) return problemResponse({ status: 503, name: "too_many_streams", detail: full });
      const afterSeq = parseLastEventId(request.headers.get("last-event-id"), control);
      const follow = query.follow !== "false";
      const options = { heartbeatMs, backlogEvents, signal, follow, afterSeq };
      return new Response(createEventStream(control, options), {
        headers: { "content-type": "text/event-stream", "cache-control": "no-store" },
      });
    },
  };
}

/** Returns what the service's queued restart is waiting for, or an empty object if none is queued. */
export function getQueuedRestartStatus(control: Control, service: string): { readonly waiting?: WaitingStatus } {
  const { services } = control.status();
  const waiting = Object.hasOwn(services, service) ? services[service]!.waiting : undefined;
  return waiting === undefined ? {} : { waiting };
}

/** Returns a 200 response with a UTF-8 text body. */
function textResponse(body: string, type = "text/plain"): Response {
  return new Response(body, { headers: { "content-type": `${type}; charset=utf-8` } });
}

/** Returns a 404 response that lists the known services. */
export function unknownServiceResponse(service: string, known: readonly string[]): Response {
  const detail = `no service ${service}, expected one of: ${known.join(", ")}`;
  return problemResponse({ status: 404, name: "unknown_service", detail, service });
}

function readinessResponse({ control }: ApiContext): Response {
  const services = Object.entries(control.status().services);
  const notReady = services.filter(([, service]) => !service.ready);
  if (notReady.length === 0 && services.length > 0) return textResponse("ready\n");
  const names = notReady.map(([name, { phase, note }]) => `${name} (${phase}${note === undefined ? "" : `, ${note}`})`);
  return problemResponse({ status: 503, name: "not_ready", detail: `not ready: ${names.join(", ") || "no service"}` });
}

async function handleRestart(context: ApiContext, keys: IdempotencyKeys, call: ValidatedRequest): Promise<Response> {
  const { control, limits } = context;
  const { name: service, query, clientDisconnected, identity, request: { headers } } = call;
  const until = query.wait as WaitStage;
  const force = query.force === "true";
  const cold = query.cold === "true";
  const takeover = query.takeover === "true";
  if (query.dry_run === "true") return await dryRunRestartResponse(context, service, { force, cold });
  const given = headers.get("idempotency-key");
  const keyProblem = IdempotencyKeys.validateKeyLength(given);
  if (keyProblem !== undefined) return badRequest(keyProblem);
  const key = given === null ? null : `${identity.who}\n${given}`;
  const parameters = JSON.stringify([service, force, cold, takeover]);
  const before = keys.find(key);
  if (before !== undefined && before.parameters !== parameters) {
    const detail = "Idempotency-Key was already used for a different request: use a new key";
    return problemResponse({ status: 422, name: "idempotency_key_reused", detail, service, request: before.request });
  }
  const newest = control.getRecentFacts().at(-1)?.seq ?? 0;
  const oldest = control.getRecentFacts()[0]?.seq ?? 0;
  // Subscribe before triggering the restart, or the restart's first events would be missed.
  const waiting = createOutcomeWaiter(control, clientDisconnected, before?.afterSeq ?? newest);
  try {
    const request = before?.request ??
      control.restart(service, { force, cold, ...(takeover && { takeover }) })
        ?.request;
    if (request === undefined) return unknownServiceResponse(service, Object.keys(control.status().services));
    context.telemetry.recordRequester(request, identity.who, query.reason || undefined, identity.peer);
    if (before === undefined) keys.remember(key, { parameters, request, afterSeq: newest });
    // On an idempotent retry, the original request's events may have left the event buffer. Its outcome then may never
    // arrive, so wait only briefly.
    const isLost = before !== undefined && before.afterSeq + 1 < oldest;
    const timeoutMs = until === "accepted" || isLost ? limits.acceptMs : getWaitTimeoutMs(context, service, until);
    const outcome = await waiting.waitForOutcome(service, request, until, timeoutMs);
    const response = buildRestartResponse(
      context,
      service,
      request,
      until,
      outcome,
      clientDisconnected,
      before === undefined,
    );
    if (before !== undefined) response.headers.set("idempotency-replayed", "true");
    return response;
  } finally {
    waiting.close();
  }
}

/** Responds to a dry run with the preflight's refusal, or with the connections that the restart would cut. */
async function dryRunRestartResponse(
  { control, configuration, telemetry }: ApiContext,
  service: string,
  options: RequestOptions,
): Promise<Response> {
  const { services } = control.status();
  if (!Object.hasOwn(services, service)) return unknownServiceResponse(service, Object.keys(services));
  const refusal = await configuration.preflight(service, options);
  if (refusal !== undefined) return refusalResponse(refusal, service);
  const connections = (await telemetry.connections())[service]?.active;
  const drainTimeMs = configuration.running.config.services[service]?.drainTimeMs;
  return jsonResponse({
    service,
    outcome: "planned",
    connections,
    drainTimeMs,
    cuts: services[service]!.nextHandoffCuts,
  });
}

function buildRestartResponse(
  context: ApiContext,
  service: string,
  requestId: string,
  until: WaitStage,
  outcome: Outcome | undefined,
  requestAborted: AbortSignal,
  isFirstSubmission: boolean,
): Response {
  if (outcome === undefined && until !== "accepted") {
    if (requestAborted.aborted) {
      return problemResponse({
        status: 503,
        name: "closing",
        detail: "the API is shutting down",
        service,
        request: requestId,
      });
    }
    const detail = `no outcome within ${
      getWaitTimeoutMs(context, service, until) / 1000
    } s; request ${requestId} is still in progress`;
    return problemResponse({ status: 504, name: "wait_timeout", detail, service, request: requestId });
  }
  if (outcome?.kind === "refused") return refusalResponse(outcome.refusal, service, requestId);
  const { kind, ...values } = outcome ?? { kind: "accepted" as const };
  if (kind !== "accepted") return jsonResponse({ service, request: requestId, outcome: kind, ...values });
  // A request retried with the same Idempotency-Key may have finished long ago, in which case the queued restart
  // belongs to another request.
  const queueStatus = isFirstSubmission ? getQueuedRestartStatus(context.control, service) : {};
  return jsonResponse({ service, request: requestId, outcome: kind, ...queueStatus }, 202);
}
