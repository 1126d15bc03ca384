import type { RefusalName } from "../../core/model/refusal.ts";
import { digestJson } from "../../runtime/configuration/config_summary.ts";
import type { BinarySwitchRequestOptions, SwitchResult, Upload } from "../../runtime/binaries/binaries.ts";
import type { ApiContext, RouteHandler, ValidatedRequest } from "./context.ts";
import { jsonResponse } from "../../http/json.ts";
import type { Outcome, WaitStage } from "./outcome.ts";
import { addEtagOrRespondNotModified, parseIfMatch } from "../operations/parameters.ts";
import { problemResponse, refusalResponse } from "../../http/problem_json.ts";
import { getQueuedRestartStatus, unknownServiceResponse } from "./service_routes.ts";
import { createOutcomeWaiter, getWaitTimeoutMs } from "./wait.ts";

/** The HTTP status for each reason to reject a binary upload. All other reasons are 409. */
const statuses: Partial<Record<RefusalName, number>> = {
  binary_too_large: 413,
  digest_differs: 422,
  disk_full: 507,
  signature_invalid: 422,
  signature_missing: 422,
  size_differs: 422,
  upload_broken: 400,
};

/** Returns the handlers that list and upload Envoy binaries, keyed by operation id. */
export function binaryHandlers(context: ApiContext): Readonly<Record<string, RouteHandler>> {
  const { binaries, control } = context;
  const unknown = (name: string) => unknownServiceResponse(name, Object.keys(control.status().services));
  return {
    binaries: async ({ request, name }) => {
      const listed = await binaries.list(name);
      if (listed === undefined) return unknown(name);
      if (listed.kind === "refused") return buildRefusalResponse(listed.refusal, name);
      const body = { service: name, ...listed.list };
      return addEtagOrRespondNotModified(request, digestJson(body), jsonResponse(body));
    },
    push: async (call) => {
      const upload = parseUpload(call);
      if (upload instanceof Response) return upload;
      return await handleBinarySwitchRequest(context, call, (options) => binaries.push(call.name, upload, options)) ??
        unknown(call.name);
    },
  };
}

function parseUpload({ request, name, query: { sha256, size } }: ValidatedRequest): Upload | Response {
  const length = request.headers.get("content-length");
  if (size !== "" && length !== null && Number(size) !== Number(length)) {
    const detail = `size=${size} does not match Content-Length ${length}`;
    return buildRefusalResponse({ name: "size_differs", detail }, name);
  }
  const sizeBytes = size === "" ? length : size;
  if (sizeBytes === null && request.headers.get("transfer-encoding") === null) {
    return problemResponse({
      status: 411,
      name: "length_required",
      detail: "expected Content-Length or chunked transfer encoding",
    });
  }
  const given = request.headers.get("epochd-signature");
  const signature = given === null ? undefined : decodeBase64Text(given);
  if (given !== null && signature === undefined) {
    const detail = "Epochd-Signature: expected a minisign signature file in base64";
    return buildRefusalResponse({ name: "signature_invalid", detail }, name);
  }
  return {
    chunks: request.body ?? new ReadableStream({ start: (controller) => controller.close() }),
    sizeBytes: sizeBytes === null ? undefined : Number(sizeBytes),
    sha256: sha256 || undefined,
    signature,
  };
}

function decodeBase64Text(base64: string): string | undefined {
  try {
    return new TextDecoder("utf-8", { fatal: true }).decode(Uint8Array.from(atob(base64), (c) => c.charCodeAt(0)));
  } catch {
    return undefined;
  }
}

async function handleBinarySwitchRequest(
  context: ApiContext,
  call: ValidatedRequest,
  switchBinary: (options: BinarySwitchRequestOptions) => Promise<SwitchResult | undefined>,
): Promise<Response | undefined> {
  const { binaries, control, telemetry } = context;
  const { name, query, clientDisconnected, identity, request } = call;
  const matches = parseIfMatch(request);
  if (matches !== undefined) {
    const listed = await binaries.list(name);
    if (listed?.kind === "listed" && !matches([digestJson({ service: name, ...listed.list })])) {
      const detail = "If-Match does not match the current list of binaries";
      return problemResponse({ status: 412, name: "etag_differs", detail, service: name });
    }
  }
  // Subscribe before triggering the restart, or the restart's first events would be missed.
  const outcomeWaiter = createOutcomeWaiter(control, clientDisconnected);
  try {
    const switched = await switchBinary({
      force: query.force === "true",
      cold: query.cold === "true",
      clientDisconnected,
    });
    if (switched === undefined) return undefined;
    if (switched.kind === "refused") return buildRefusalResponse(switched.refusal, name);
    const { kind: _, ...result } = switched;
    if (switched.kind === "unchanged") return jsonResponse({ service: name, outcome: "unchanged", ...result }, 200);
    telemetry.recordRequester(switched.request, identity.who, query.reason || undefined, identity.peer);
    const until = query.wait as WaitStage;
    const timeoutMs = getWaitTimeoutMs(context, name, until);
    const queueStatus = until === "accepted" ? getQueuedRestartStatus(control, name) : {};
    const outcome = until === "accepted"
      ? { kind: "accepted" as const }
      : await outcomeWaiter.waitForOutcome(name, switched.request, until, timeoutMs);
    return buildBinarySwitchResponse(
      name,
      result,
      switched.request,
      outcome,
      clientDisconnected,
      timeoutMs,
      queueStatus,
    );
  } finally {
    outcomeWaiter.close();
  }
}

function buildBinarySwitchResponse(
  service: string,
  switchDetails: object,
  requestId: string,
  restartOutcome: Outcome | undefined,
  requestAborted: AbortSignal,
  waitTimeoutMs: number,
  queueStatus: object,
): Response {
  if (restartOutcome === undefined) {
    if (requestAborted.aborted) {
      return problemResponse({
        status: 503,
        name: "closing",
        detail: "the API is shutting down",
        service,
        request: requestId,
      });
    }
    const detail = `no outcome within ${waitTimeoutMs / 1000} s; request ${requestId} is still in progress`;
    return problemResponse({ status: 504, name: "wait_timeout", detail, service, request: requestId });
  }
  if (restartOutcome.kind === "refused") return refusalResponse(restartOutcome.refusal, service, requestId);
  const { kind, ...values } = restartOutcome;
  return jsonResponse(
    { service, ...switchDetails, outcome: kind, ...values, ...queueStatus },
    kind === "accepted" ? 202 : 200,
  );
}

function buildRefusalResponse(
  refusal: { readonly name: RefusalName; readonly detail: string },
  service: string,
): Response {
  const { name, detail } = refusal;
  return problemResponse({ status: statuses[name] ?? 409, name, detail, service }, refusal);
}
