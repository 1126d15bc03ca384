/**
 * A typed client for the API of a local supervisor, over its unix socket.
 *
 * @module
 */

import {
  HttpConnection,
  type HttpRequest,
  type HttpResponse,
  ResponseTimeout,
} from "../../adapters/http/http_client.ts";
import { readBodyTextWithSizeLimit } from "../../base/limited_read.ts";
import type { WaitingStatus } from "../../core/status/status.ts";
import type { ChangeDone } from "../../config/rules/change.ts";
import type { SerializedConfig } from "../../config/fields/serialize.ts";
import type { RecordedFact } from "../../observe/record.ts";
import type { BinaryList } from "../../runtime/binaries/binaries.ts";
import type { SupervisorStatus } from "../../runtime/control.ts";
import type { HistoryRow } from "../../runtime/journal/history.ts";
import type { RollbackDone } from "../../runtime/rollback/rollback.ts";
import { createEventParser } from "./event_reader.ts";
import type { WaitStage } from "../routes/outcome.ts";
import type { ProblemDetails } from "../../http/problem_json.ts";
import { getErrorMessage } from "../../base/errors.ts";

/** The result of an API call: the parsed response, an error response (`problem`), or a failure to get any response. */
export type ApiResult<T> =
  | { readonly kind: "ok"; readonly value: T }
  | { readonly kind: "problem"; readonly problem: ProblemDetails }
  /** The supervisor is unreachable or its response is unusable. `why` is a message for the user. */
  | { readonly kind: "absent"; readonly why: string };

/** The result of a dry run of a cold restart (`--cold`): how many connections it would close. */
export interface RestartPlan {
  readonly service: string;
  /** The number of open connections. Absent if Envoy did not report it. */
  readonly connections?: number;
  readonly drainTimeMs?: number;
  /** See `ServiceStatus.nextHandoffCuts`. */
  readonly cuts?: string;
}

/** The query parameters of a restart request. */
export interface RestartParams {
  readonly wait: WaitStage;
  readonly force: boolean;
  readonly cold?: boolean;
  readonly takeover?: boolean;
}

/** The response to a restart request. */
export interface RestartResponse {
  readonly service: string;
  readonly request: string;
  readonly outcome: WaitStage;
  /** What the restart is waiting for, if it is still queued. */
  readonly waiting?: WaitingStatus;
  readonly from?: number;
  readonly to?: number;
}

/** An Envoy binary to upload, and the options for switching to it. */
export interface PushParams {
  readonly chunks: AsyncIterable<Uint8Array>;
  readonly sizeBytes?: number;
  readonly sha256?: string;
  readonly signature?: string;
  readonly force: boolean;
  readonly cold: boolean;
}

/** The response to a push of the Envoy binary. */
export interface BinarySwitchResponse {
  readonly service: string;
  readonly outcome: "unchanged" | WaitStage;
  /** The digest of the uploaded Envoy binary now in use. Absent if the binary at `envoy_path` is in use. */
  readonly digest?: string;
  readonly version?: string;
  readonly request?: string;
  /** What the restart is waiting for, if it is still queued. */
  readonly waiting?: WaitingStatus;
}

/** An open subscription to a supervisor's events. */
export interface EventStream {
  /** The events. Iteration ends when the supervisor exits or `close` is called. */
  readonly records: AsyncIterable<RecordedFact>;
  close(): void;
}

/**
 * The result of a configuration change. With `wait`, it includes the outcome of the hot restarts that the change
 * caused.
 */
export type ConfigChangeResponse = Omit<ChangeDone, "kind">;

/** The query parameters of a configuration change. */
export interface ConfigChangeParams {
  readonly wait: WaitStage;
  readonly dryRun: boolean;
  readonly force: boolean;
  /** Whether to write the change to the configuration file. Default: the supervisor's own setting. */
  readonly persist?: boolean;
}

/** The query parameters of a rollback. */
export interface RollbackParams extends ConfigChangeParams {
  readonly to?: string;
  readonly service?: string;
  readonly cold: boolean;
}

/** The response to a rollback. */
export type RollbackResponse = Omit<RollbackDone, "kind">;

/** The response of `GET /v1/history`. */
export interface History {
  /** Newest first. */
  readonly entries: readonly HistoryRow[];
}

/** The response to a request to upgrade epochd itself. */
export interface UpgradeResponse {
  readonly executable: string;
  readonly version: string;
  /** The pid of the new supervisor. Absent for a dry run. */
  readonly pid?: number;
}

/** The operations of a supervisor's API. Failures are returned as results, not thrown. */
export interface Client {
  status(options?: { readonly connections: boolean }): Promise<ApiResult<SupervisorStatus>>;
  restart(service: string, params: RestartParams): Promise<ApiResult<RestartResponse>>;
  /** Runs the preflight and reports which connections a restart would cut, without restarting. */
  previewRestart(
    service: string,
    options: { readonly force: boolean; readonly cold: boolean },
  ): Promise<ApiResult<RestartPlan>>;
  /** Terminates a draining epoch before its deadline, which closes its connections. */
  terminateEpoch(
    service: string,
    epoch: number,
  ): Promise<ApiResult<{ readonly service: string; readonly epoch: number }>>;
  /** Uploads an Envoy binary and switches to it. Resolves after the checks, without waiting for the new epoch. */
  push(service: string, upload: PushParams): Promise<ApiResult<BinarySwitchResponse>>;
  listBinaries(service: string): Promise<ApiResult<BinaryList>>;
  config(): Promise<ApiResult<SerializedConfig>>;
  reload(params: ConfigChangeParams): Promise<ApiResult<ConfigChangeResponse>>;
  putConfig(config: unknown, params: ConfigChangeParams): Promise<ApiResult<ConfigChangeResponse>>;
  patchConfig(patch: unknown, params: ConfigChangeParams): Promise<ApiResult<ConfigChangeResponse>>;
  rollBack(params: RollbackParams): Promise<ApiResult<RollbackResponse>>;
  history(kind: string): Promise<ApiResult<History>>;
  upgrade(executable: string, options: { readonly dryRun: boolean }): Promise<ApiResult<UpgradeResponse>>;
  /**
   * Subscribes to the supervisor's events. No event is missed once this has resolved. With `follow: false`, the stream
   * ends after the buffered events.
   */
  events(options?: { readonly afterSeq?: number; readonly follow?: boolean }): Promise<ApiResult<EventStream>>;
}

/**
 * The default response timeout. A healthy supervisor responds in milliseconds; this keeps a hung one from hanging the
 * command.
 */
const DEFAULT_TIMEOUT_MS = 10_000;

/**
 * Creates a client for the supervisor's unix socket. Each call opens its own connection.
 *
 * @param options.reason The user's reason for the audit log, sent with every request except GET.
 */
export function createApiClient(
  socketPath: string,
  { timeoutMs = DEFAULT_TIMEOUT_MS, reason }: { readonly timeoutMs?: number; readonly reason?: string } = {},
): Client {
  const socket: ApiEndpoint = { path: socketPath, reason };
  return {
    status: ({ connections } = { connections: false }) => {
      const target = `/v1/status${connections ? "?connections=true" : ""}`;
      return callApi(socket, { method: "GET", target, timeoutMs });
    },
    restart: (service, { wait, force, cold = false, takeover = false }) => {
      const how = `${cold ? "&cold=true" : ""}${takeover ? "&takeover=true" : ""}`;
      const query = `wait=${wait}&force=${force}${how}`;
      const target = `/v1/services/${encodeURIComponent(service)}/restart?${query}`;
      return callApi(socket, { method: "POST", target, timeoutMs: wait === "accepted" ? timeoutMs : undefined });
    },
    previewRestart: (service, { force, cold }) => {
      const target = `/v1/services/${encodeURIComponent(service)}/restart?dry_run=true&force=${force}&cold=${cold}`;
      return callApi(socket, { method: "POST", target, timeoutMs: CHANGE_TIMEOUT_MS });
    },
    terminateEpoch: (service, epoch) => {
      const target = `/v1/services/${encodeURIComponent(service)}/epochs/${epoch}/terminate`;
      return callApi(socket, { method: "POST", target, timeoutMs });
    },
    push: (service, { chunks, sizeBytes, sha256, signature, force, cold }) => {
      const query = `?force=${force}&cold=${cold}${sha256 === undefined ? "" : `&sha256=${sha256}`}`;
      return callApi(socket, {
        method: "PUT",
        target: `/v1/services/${encodeURIComponent(service)}/binary${query}`,
        headers: {
          "content-type": "application/octet-stream",
          ...(signature === undefined ? {} : { "epochd-signature": encodeBase64(signature) }),
        },
        body: { chunks, sizeBytes },
        timeoutMs: CHANGE_TIMEOUT_MS,
      });
    },
    listBinaries: (service) => {
      const target = `/v1/services/${encodeURIComponent(service)}/binaries`;
      return callApi(socket, { method: "GET", target, timeoutMs });
    },
    config: () => callApi(socket, { method: "GET", target: "/v1/config", timeoutMs }),
    reload: (params) => requestConfigChange(socket, "POST", "/v1/config/reload", params),
    putConfig: (config, params) => requestConfigChange(socket, "PUT", "/v1/config", params, config),
    patchConfig: (patch, params) => requestConfigChange(socket, "PATCH", "/v1/config", params, patch),
    rollBack: (params) => requestConfigChange(socket, "POST", "/v1/rollback", params),
    history: (kind) => callApi(socket, { method: "GET", target: `/v1/history?kind=${kind}`, timeoutMs }),
    upgrade: (executable, { dryRun }) => {
      const target = `/v1/upgrade?dry_run=${dryRun}`;
      return callApi(socket, {
        method: "POST",
        target,
        body: JSON.stringify({ executable }),
        timeoutMs: CHANGE_TIMEOUT_MS,
      });
    },
    events: (options = {}) => openEventStream(socketPath, options, timeoutMs),
  };
}

/** The response timeout for changes. It is long because a change runs a preflight, which executes Envoy. */
const CHANGE_TIMEOUT_MS = 120_000;

function requestConfigChange<T>(
  socket: ApiEndpoint,
  method: "POST" | "PUT" | "PATCH",
  path: string,
  { wait, dryRun, force, persist, to, service, cold }: ConfigChangeParams & Partial<RollbackParams>,
  body?: unknown,
): Promise<ApiResult<T>> {
  const query = Object.entries({ wait, dry_run: dryRun, force, persist, to, service, cold })
    .flatMap(([name, value]) => value === undefined ? [] : [`${name}=${encodeURIComponent(value)}`]).join("&");
  return callApi(socket, {
    method,
    target: `${path}?${query}`,
    body: body === undefined ? undefined : JSON.stringify(body),
    timeoutMs: wait === "accepted" ? CHANGE_TIMEOUT_MS : undefined,
  });
}

interface ApiEndpoint {
  readonly path: string;
  readonly reason: string | undefined;
}

async function callApi<T>({ path: socket, reason }: ApiEndpoint, request: ApiRequest): Promise<ApiResult<T>> {
  const { method, target } = request;
  const reasonParameter = reason === undefined || method === "GET"
    ? ""
    : `${target.includes("?") ? "&" : "?"}reason=${encodeURIComponent(reason)}`;
  const response = await sendRequest(socket, { ...request, target: target + reasonParameter });
  return "why" in response ? response : await readJsonResponse(socket, response);
}

interface ApiRequest extends HttpRequest {
  /** How long to wait for the response headers. Default: no timeout. */
  readonly timeoutMs?: number;
}

interface OpenResponse extends HttpResponse {
  readonly connection: HttpConnection;
}

type Unreachable = Extract<ApiResult<never>, { kind: "absent" }>;

/** Sends one request to the supervisor's unix socket on a new connection. A string body is sent as JSON. */
async function sendRequest(socketPath: string, request: ApiRequest): Promise<OpenResponse | Unreachable> {
  let connection: HttpConnection;
  try {
    connection = await HttpConnection.open({ kind: "unix", path: socketPath }, "epochd");
  } catch (error) {
    return { kind: "absent", why: describeConnectError(socketPath, error) };
  }
  const { body, timeoutMs } = request;
  const headers = typeof body === "string"
    ? { "content-type": "application/json", ...request.headers }
    : request.headers;
  try {
    return { ...await connection.send({ ...request, headers }, timeoutMs), connection };
  } catch (error) {
    const why = error instanceof ResponseTimeout
      ? `the supervisor at ${socketPath} did not respond within ${timeoutMs! / 1000} s`
      : `request to the supervisor at ${socketPath} failed: ${getErrorMessage(error)}`;
    return { kind: "absent", why };
  }
}

function describeConnectError(socketPath: string, error: unknown): string {
  // A supervisor that shuts down cleanly removes its socket but leaves the symbolic link to it.
  const isDanglingLink = error instanceof Deno.errors.NotFound && isSymlink(socketPath);
  if (isDanglingLink || error instanceof Deno.errors.ConnectionRefused) {
    return `no supervisor: no process listens on ${socketPath}; the supervisor has exited`;
  }
  if (error instanceof Deno.errors.NotFound) return `no supervisor: ${socketPath} does not exist`;
  if (error instanceof Deno.errors.PermissionDenied) return `${socketPath} belongs to another user`;
  return `cannot connect to ${socketPath}: ${getErrorMessage(error)}`;
}

function isSymlink(path: string): boolean {
  try {
    return Deno.lstatSync(path).isSymlink;
  } catch {
    return false;
  }
}

/** The timeout for reading a response body. A healthy supervisor sends the body together with the headers. */
const BODY_TIMEOUT_MS = 30_000;
/** The response size limit. The largest response is the history. */
const MAX_BODY_BYTES = 33_554_432;

async function readJsonResponse<T>(socket: string, response: OpenResponse): Promise<ApiResult<T>> {
  const timer = setTimeout(() => response.connection.close(), BODY_TIMEOUT_MS);
  try {
    const value: unknown = JSON.parse(await readBodyTextWithSizeLimit(response.body, MAX_BODY_BYTES));
    if (response.status < 300) return { kind: "ok", value: value as T };
    return { kind: "problem", problem: value as ProblemDetails };
  } catch (error) {
    return {
      kind: "absent",
      why: `reading the response of the supervisor at ${socket} failed: ${getErrorMessage(error)}`,
    };
  } finally {
    clearTimeout(timer);
  }
}

async function openEventStream(
  socket: string,
  { afterSeq, follow = true }: { readonly afterSeq?: number; readonly follow?: boolean },
  timeoutMs: number,
): Promise<ApiResult<EventStream>> {
  const headers: Record<string, string> = afterSeq === undefined ? {} : { "last-event-id": String(afterSeq) };
  const response = await sendRequest(socket, {
    method: "GET",
    target: `/v1/events${follow ? "" : "?follow=false"}`,
    headers,
    timeoutMs,
  });
  if ("why" in response) return response;
  if (response.status !== 200) return await readJsonResponse(socket, response);
  return { kind: "ok", value: { records: readEvents(response), close: () => response.connection.close() } };
}

async function* readEvents(response: OpenResponse): AsyncGenerator<RecordedFact> {
  const [read, decoder] = [createEventParser(), new TextDecoder()];
  try {
    for await (const chunk of response.body) yield* read(decoder.decode(chunk, { stream: true }));
  } catch {
    // The supervisor has exited or `close` was called. Either way, the stream simply ends.
  }
}

function encodeBase64(text: string): string {
  return btoa(String.fromCharCode(...new TextEncoder().encode(text)));
}
