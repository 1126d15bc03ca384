import {
  buildRefusedChangeOutcome,
  type ChangeDone,
  type ChangeOutcome,
  type ConfigRefusal,
} from "../../config/rules/change.ts";
import { getValueAtPath } from "../../config/file/edits.ts";
import { isSameValue } from "../../config/rules/lifecycle.ts";
import type { Sections } from "../../config/load.ts";
import { mergePatch } from "../../config/file/merge_patch.ts";
import type { SerializedConfig } from "../../config/fields/serialize.ts";
import { digestJson } from "../../runtime/configuration/config_summary.ts";
import type { ChangeOptions } from "../../runtime/configuration/configuration.ts";
import type { ApiContext, RouteHandler, ValidatedRequest } from "./context.ts";
import { jsonResponse } from "../../http/json.ts";
import type { WaitStage } from "./outcome.ts";
import { addEtagOrRespondNotModified, parseIfMatch } from "../operations/parameters.ts";
import { problemResponse } from "../../http/problem_json.ts";
import { getQueuedRestartStatus, unknownServiceResponse } from "./service_routes.ts";
import { createOutcomeWaiter, getWaitTimeoutMs, type OutcomeWaiter } from "./wait.ts";
import { socketClient } from "../auth/client_identity.ts";
import { listHistory } from "../../runtime/journal/history.ts";
import { HOW_TO_REAPPLY } from "../../observe/format.ts";
import { serviceFieldDescriptions } from "../../settings/service_schema.ts";

/**
 * Returns the handlers that read, change and reload the configuration, roll back and list the history, keyed by
 * operation id.
 */
export function configHandlers(context: ApiContext): Readonly<Record<string, RouteHandler>> {
  const { configuration } = context;
  const written = () => configuration.running.written;
  return {
    getConfig: ({ request }) => addEtagOrRespondNotModified(request, configuration.digest, jsonResponse(written())),
    getServices: ({ request }) =>
      addEtagOrRespondNotModified(request, digestJson(written().services), jsonResponse(written().services)),
    getService: ({ request, name }) => {
      const { services } = written();
      if (!Object.hasOwn(services, name)) return unknownServiceResponse(name, Object.keys(services));
      return addEtagOrRespondNotModified(request, digestJson(services[name]), jsonResponse(services[name]));
    },
    putConfig: (call) =>
      handleConfigChange(context, call, (options) =>
        configuration.edit((document, now) => {
          return { kind: "asked", sections: removeUnchangedDefaultsFromPutBody(call.body as Sections, document, now) };
        }, { ...options, source: "put" })),
    patchConfig: (call) =>
      handleConfigChange(context, call, (options) =>
        configuration.edit((document) => {
          return { kind: "asked", sections: mergePatch(document, call.body) as Sections };
        }, { ...options, source: "patch" })),
    patchService: (call) => {
      const { name, body } = call;
      if (!Object.hasOwn(written().services, name)) {
        return unknownServiceResponse(name, Object.keys(written().services));
      }
      return handleConfigChange(context, call, (options) =>
        configuration.edit((document, now) => {
          if (!Object.hasOwn(now.services, name)) {
            return buildRefusedChangeOutcome("unknown_service", `service ${name} no longer exists`);
          }
          return { kind: "asked", sections: mergePatch(document, { services: { [name]: body } }) as Sections };
        }, { ...options, source: "patch" }), name);
    },
    reload: (call) =>
      handleConfigChange(
        context,
        call,
        (options) => configuration.rereadFileAndRestartAllServices({ ...options, source: "reload" }),
      ),
    rollback: (call) => {
      const { query, identity } = call;
      const scope = { to: query.to || undefined, service: query.service || undefined };
      const how = { cold: query.cold === "true", mayReadBootstraps: identity.subject === socketClient.subject };
      return handleConfigChange(context, call, (options) => context.rollback.run({ ...options, ...scope, ...how }));
    },
    history: async ({ request, query: { kind = "all" } }) => {
      const body = {
        entries: listHistory(await context.revisions.journal.read(), kind, context.telemetry.listOpenHandoffs()),
      };
      return addEtagOrRespondNotModified(request, digestJson(body), jsonResponse(body));
    },
  };
}

type Change = (options: Omit<ChangeOptions, "source">) => Promise<ChangeOutcome>;

/**
 * Applies a configuration change and builds the response. If `service` is given, If-Match may also name that service's
 * ETag.
 */
async function handleConfigChange(
  context: ApiContext,
  call: ValidatedRequest,
  applyChange: Change,
  service?: string,
): Promise<Response> {
  const { query, identity, request, clientDisconnected } = call;
  const matches = parseIfMatch(request);
  const waiting = createOutcomeWaiter(context.control, clientDisconnected);
  try {
    const outcome = await applyChange({
      who: identity.peer ?? identity.who,
      dryRun: query.dry_run === "true",
      force: query.force === "true",
      reason: query.reason || undefined,
      persist: query.persist === "true" || query.persist === "false" ? query.persist === "true" : undefined,
      ifMatch: matches &&
        ((digest, services) => matches(service === undefined ? [digest] : [digest, services[service] ?? ""])),
    });
    if (outcome.kind === "refused") return buildRefusalResponse(outcome.refusal);
    if (outcome.verdict === "unchanged" && !outcome.dryRun && query.wait !== "accepted") {
      const unsynced = checkSynced(context, service === undefined ? call.body : { services: { [service]: call.body } });
      if (unsynced !== undefined) return buildRefusalResponse(unsynced);
    }
    for (const { request } of Object.values(outcome.services)) {
      if (request !== undefined) {
        context.telemetry.recordRequester(request, identity.who, query.reason || undefined, identity.peer);
      }
    }
    return await waitForRestartsAndRespond(context, call, outcome, waiting);
  } finally {
    waiting.close();
  }
}

/**
 * Returns a refusal if `body` has a hot-restart setting of a service that does not run what its settings say. A repeated
 * edit starts no handoff, so it would otherwise succeed although the first one has failed or was rolled back.
 */
function checkSynced({ control }: ApiContext, body: unknown): ConfigRefusal | undefined {
  for (const [service, { sync }] of Object.entries(control.status().services)) {
    const isConcerned = serviceFieldDescriptions.some(({ key, lifecycle }) =>
      lifecycle === "hot-restart" && getValueAtPath(body, ["services", service, key]) !== undefined
    );
    if (!isConcerned || sync === undefined || sync.state === "synced") continue;
    const advice = sync.state === "rolled_back" ? HOW_TO_REAPPLY : "see `epochd status`";
    const detail = `the settings already have these values, but service ${service} is not synced: ` +
      `${sync.why ?? "a change is still being applied"}; ${advice}`;
    return { name: "not_synced", detail, service };
  }
  return undefined;
}

const statuses: Partial<Record<ConfigRefusal["name"], number>> = {
  config_invalid: 422,
  etag_differs: 412,
  history_unknown: 404,
  unknown_service: 404,
};

function buildRefusalResponse(refusal: ConfigRefusal): Response {
  const { name, detail, problems, fields, service, refusal: cause } = refusal;
  const more = { refusal: cause, service, problems, fields };
  return problemResponse({ status: statuses[name] ?? 409, name, detail, ...more });
}

async function waitForRestartsAndRespond(
  context: ApiContext,
  { query, clientDisconnected }: ValidatedRequest,
  appliedChange: ChangeDone,
  outcomeWaiter: OutcomeWaiter,
): Promise<Response> {
  const until = query.wait as WaitStage;
  const { kind: _, ...body } = appliedChange;
  const begun = Object.entries(appliedChange.services).filter(([, { request, action }]) =>
    request !== undefined || (action === "add" && !appliedChange.dryRun)
  );
  if (begun.length === 0) return responseWithDigestEtag(body, 200);
  if (until === "accepted") {
    const services = Object.entries(appliedChange.services).map(([name, service]) => {
      return [
        name,
        service.request === undefined ? service : { ...service, ...getQueuedRestartStatus(context.control, name) },
      ] as const;
    });
    return responseWithDigestEtag({ ...body, services: Object.fromEntries(services) }, 202);
  }
  const outcomes = await Promise.all(begun.map(async ([name, { request }]) => {
    const outcome = request === undefined
      ? await outcomeWaiter.waitForStart(name, getWaitTimeoutMs(context, name, until))
      : await outcomeWaiter.waitForOutcome(name, request, until, getWaitTimeoutMs(context, name, until));
    return [name, outcome] as const;
  }));
  const isRollback = "differences" in appliedChange;
  const hasChanges = body.changes.length > 0 ||
    Object.values(body.services).some(({ action }) => action === "add" || action === "remove");
  const applied = isRollback
    ? "the rollback was accepted"
    : `the settings ${hasChanges ? "were applied" : "are valid"}`;
  const late = outcomes.find(([, outcome]) => outcome === undefined);
  if (late !== undefined) {
    if (clientDisconnected.aborted) {
      return problemResponse({ status: 503, name: "closing", detail: "the API is shutting down", service: late[0] });
    }
    const detail = `${applied}, but service ${late[0]} had no outcome within ${
      getWaitTimeoutMs(context, late[0], until) / 1000
    } s`;
    return problemResponse({ status: 504, name: "wait_timeout", detail, service: late[0] });
  }
  if (isRollback) await context.flushJournal();
  const services = { ...body.services } as Record<string, unknown>;
  for (const [name, outcome] of outcomes) {
    const { kind, ...values } = outcome!;
    const result = outcome!.kind === "refused"
      ? { outcome: kind, refusal: outcome!.refusal.name, detail: outcome!.refusal.detail }
      : { outcome: kind, ...values };
    services[name] = { ...body.services[name], ...result };
  }
  const failed = outcomes.find(([, outcome]) => outcome?.kind === "refused");
  if (failed?.[1]?.kind === "refused") {
    const { name, detail } = failed[1].refusal;
    return problemResponse({
      status: 409,
      name: "handoff_failed",
      detail: isRollback
        ? `service ${failed[0]} was not rolled back, because its new epoch failed: ${detail}`
        : `${applied}, but the new epoch of service ${failed[0]} failed: ${detail}`,
      refusal: name,
      service: failed[0],
    });
  }
  return responseWithDigestEtag({ ...body, services }, 200);
}

function responseWithDigestEtag(
  body: Omit<ChangeDone, "kind" | "services"> & { readonly services: unknown },
  status: number,
): Response {
  const response = jsonResponse(body, status);
  response.headers.set("etag", `"${body.digest}"`);
  return response;
}

/**
 * Removes the defaults that a client read with GET and sent back unchanged with PUT, so that they are not written to
 * the file.
 */
function removeUnchangedDefaultsFromPutBody(
  requested: Sections,
  runningDocument: Sections,
  runningWithDefaults: SerializedConfig,
): Sections {
  const prune = (value: unknown, path: readonly string[], depth: number): unknown => {
    if (depth === 0 || typeof value !== "object" || value === null || Array.isArray(value)) return value;
    const kept = Object.entries(value).flatMap(([key, inner]) => {
      const place = [...path, key];
      const isEcho = depth === 1 && getValueAtPath(runningDocument, place) === undefined &&
        isSameValue(inner, getValueAtPath(runningWithDefaults, place));
      return isEcho ? [] : [[key, prune(inner, place, depth - 1)] as const];
    });
    return Object.fromEntries(kept);
  };
  return Object.fromEntries(
    Object.entries(requested).flatMap(([section, value]) => {
      const kept = prune(value, [section], section === "services" ? 2 : 1);
      const isEmpty = typeof kept === "object" && kept !== null && Object.keys(kept).length === 0;
      return isEmpty && section !== "services" && !Object.hasOwn(runningDocument, section) ? [] : [[section, kept]];
    }),
  );
}
