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
import { readLimited } from "../../base/limited_read.ts";
import type { WaitingStatus } from "../../core/status/status.ts";
import type { ChangeDone } from "../../config/rules/change.ts";
import type { SerializedConfig } from "../../config/fields/serialize.ts";
import type { LedgerEntry } from "../../observe/ledger/ledger.ts";
import type { RecordedFact } from "../../observe/record.ts";
import type { BinaryList } from "../../runtime/binaries/binaries.ts";
import type { RefusedChange } from "../../runtime/configuration/refused_changes.ts";
import type { SupervisorStatus } from "../../runtime/control.ts";
import { eventReader } from "./event_reader.ts";
import type { Until } from "../routes/outcome.ts";
import type { ProblemDetails } from "../../http/problem_json.ts";
import { messageOf } from "../../base/errors.ts";

/** The result of an API call: the parsed response, an error response (`problem`), or a failure to get any response. */
export type Answer<T> =
  | { readonly kind: "ok"; readonly value: T }
  | { readonly kind: "problem"; readonly problem: ProblemDetails }
  /** The supervisor is unreachable or its response is unusable. `why` is a message for the user. */
  | { readonly kind: "absent"; readonly why: string };

/** The connections that a restart with `--drained` would close. */
export interface RestartPlan {
  readonly service: string;
  /** The number of open connections. Absent if Envoy did not report it. */
  readonly connections?: number;
  readonly drainTimeMs?: number;
}

/** The query parameters of a restart request. */
export interface RestartQuestion {
  readonly wait: Until;
  readonly force: boolean;
  readonly drained?: boolean;
  readonly takeover?: boolean;
  readonly gated?: boolean;
}

/** The response to a restart request. */
export interface Restarted {
  readonly service: string;
  readonly request: string;
  readonly outcome: Until;
  /** What the restart is waiting for, if it is still queued. */
  readonly waiting?: WaitingStatus;
  readonly from?: number;
  readonly to?: number;
}

/** An Envoy binary to upload, and the options for switching to it. */
export interface PushQuestion {
  readonly pieces: AsyncIterable<Uint8Array>;
  readonly sizeBytes?: number;
  readonly sha256?: string;
  readonly signature?: string;
  readonly force: boolean;
  readonly drained: boolean;
}

/** The response to a push or a rollback of the Envoy binary. */
export interface SwitchAnswer {
  readonly service: string;
  readonly outcome: "unchanged" | Until;
  /** The digest of the stored binary now in use. Absent for the installed Envoy binary. */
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
export type Changed = Omit<ChangeDone, "kind">;

/** The query parameters of a configuration change. */
export interface ChangeQuestion {
  readonly wait: Until;
  readonly dryRun: boolean;
  readonly force: boolean;
  /** Whether to write the change to the configuration file. Default: the supervisor's own setting. */
  readonly persist?: boolean;
}

/** A configuration in the supervisor's history. */
export interface PastConfig {
  readonly kind: "configuration";
  readonly id: number;
  readonly digest: string;
  readonly at: string;
  readonly who: string;
  readonly source: string;
  readonly why: string;
  readonly reason?: string;
  readonly running: boolean;
}

/** A refused configuration change in the supervisor's history. */
export interface PastRefusal extends RefusedChange {
  readonly kind: "refusal";
}

/** A handoff in the supervisor's history. */
export interface PastHandoff extends LedgerEntry {
  readonly kind: "handoff";
}

/** The response of `GET /v1/history`. */
export interface History {
  readonly handoffs: readonly PastHandoff[];
  readonly configurations: readonly PastConfig[];
  /** The configuration changes refused since the supervisor started, newest first. */
  readonly refusals: readonly PastRefusal[];
}

/** The response to a request to upgrade epochd itself. */
export interface Upgraded {
  readonly executable: string;
  readonly version: string;
  /** The pid of the new supervisor. Absent for a dry run. */
  readonly pid?: number;
}

/** The operations of a supervisor's API. Failures are returned as results, not thrown. */
export interface Client {
  status(options?: { readonly connections: boolean }): Promise<Answer<SupervisorStatus>>;
  restart(service: string, question: RestartQuestion): Promise<Answer<Restarted>>;
  /** Releases the fleet lock that this node holds for the service. */
  releasePlace(service: string): Promise<Answer<{ readonly service: string }>>;
  /** Reports how many connections a drained restart would close, without restarting. */
  planRestart(service: string): Promise<Answer<RestartPlan>>;
  /** Ends the drain early by terminating the draining predecessor. */
  finishDrain(service: string): Promise<Answer<{ readonly service: string; readonly epoch: number }>>;
  /** Uploads an Envoy binary and switches to it. Resolves after the checks, without waiting for the new epoch. */
  push(service: string, upload: PushQuestion): Promise<Answer<SwitchAnswer>>;
  rollBackBinary(
    service: string,
    options: { readonly to?: string; readonly force: boolean; readonly drained: boolean },
  ): Promise<Answer<SwitchAnswer>>;
  binaries(service: string): Promise<Answer<BinaryList>>;
  config(): Promise<Answer<SerializedConfig>>;
  reload(question: ChangeQuestion): Promise<Answer<Changed>>;
  putConfig(config: unknown, question: ChangeQuestion): Promise<Answer<Changed>>;
  patchConfig(patch: unknown, question: ChangeQuestion): Promise<Answer<Changed>>;
  rollback(to: string | undefined, question: ChangeQuestion): Promise<Answer<Changed>>;
  history(): Promise<Answer<History>>;
  upgrade(executable: string, options: { readonly dryRun: boolean }): Promise<Answer<Upgraded>>;
  /**
   * Subscribes to the supervisor's events. No event is missed once this has resolved. With `follow: false`, the stream
   * ends after the buffered events.
   */
  events(options?: { readonly afterSeq?: number; readonly follow?: boolean }): Promise<Answer<EventStream>>;
}

/**
 * The default response timeout. A healthy supervisor responds in milliseconds; this keeps a hung one from hanging the
 * command.
 */
const DEFAULT_ANSWER_MS = 10_000;

/**
 * Creates a client for the supervisor's unix socket. Each call opens its own connection.
 *
 * @param options.reason The user's reason for the audit log, sent with every request except GET.
 */
export function connectTo(
  socketPath: string,
  { answerMs = DEFAULT_ANSWER_MS, reason }: { readonly answerMs?: number; readonly reason?: string | undefined } = {},
): Client {
  const socket: Target = { path: socketPath, reason };
  return {
    status: ({ connections } = { connections: false }) => {
      const target = `/v1/status${connections ? "?connections=true" : ""}`;
      return exchange(socket, { method: "GET", target, timeoutMs: answerMs });
    },
    restart: (service, { wait, force, drained = false, takeover = false, gated = false }) => {
      const how = `${drained ? "&drained=true" : ""}${takeover ? "&takeover=true" : ""}${gated ? "&gated=true" : ""}`;
      const query = `wait=${wait}&force=${force}${how}`;
      const target = `/v1/services/${encodeURIComponent(service)}/restart?${query}`;
      return exchange(socket, { method: "POST", target, timeoutMs: wait === "accepted" ? answerMs : undefined });
    },
    releasePlace: (service) => {
      const target = `/v1/services/${encodeURIComponent(service)}/gate/release`;
      return exchange(socket, { method: "POST", target, timeoutMs: 2 * answerMs });
    },
    planRestart: (service) => {
      const target = `/v1/services/${encodeURIComponent(service)}/restart?dry_run=true`;
      return exchange(socket, { method: "POST", target, timeoutMs: answerMs });
    },
    finishDrain: (service) => {
      const target = `/v1/services/${encodeURIComponent(service)}/drain/finish`;
      return exchange(socket, { method: "POST", target, timeoutMs: answerMs });
    },
    push: (service, { pieces, sizeBytes, sha256, signature, force, drained }) => {
      const query = `?force=${force}&drained=${drained}${sha256 === undefined ? "" : `&sha256=${sha256}`}`;
      return exchange(socket, {
        method: "PUT",
        target: `/v1/services/${encodeURIComponent(service)}/binary${query}`,
        headers: {
          "content-type": "application/octet-stream",
          ...(signature === undefined ? {} : { "epochd-signature": base64(signature) }),
        },
        body: { chunks: pieces, sizeBytes },
        timeoutMs: CHANGE_ANSWER_MS,
      });
    },
    rollBackBinary: (service, { to, force, drained }) => {
      const query = `?force=${force}&drained=${drained}${to === undefined ? "" : `&to=${encodeURIComponent(to)}`}`;
      const target = `/v1/services/${encodeURIComponent(service)}/binary/rollback${query}`;
      return exchange(socket, { method: "POST", target, timeoutMs: CHANGE_ANSWER_MS });
    },
    binaries: (service) => {
      const target = `/v1/services/${encodeURIComponent(service)}/binaries`;
      return exchange(socket, { method: "GET", target, timeoutMs: answerMs });
    },
    config: () => exchange(socket, { method: "GET", target: "/v1/config", timeoutMs: answerMs }),
    reload: (question) => change(socket, "POST", "/v1/config/reload", question),
    putConfig: (config, question) => change(socket, "PUT", "/v1/config", question, config),
    patchConfig: (patch, question) => change(socket, "PATCH", "/v1/config", question, patch),
    rollback: (to, question) =>
      change(socket, "POST", "/v1/config/rollback", question, to === undefined ? undefined : { to }),
    history: () => exchange(socket, { method: "GET", target: "/v1/history", timeoutMs: answerMs }),
    upgrade: (executable, { dryRun }) => {
      const target = `/v1/upgrade?dry_run=${dryRun}`;
      return exchange(socket, {
        method: "POST",
        target,
        body: JSON.stringify({ executable }),
        timeoutMs: CHANGE_ANSWER_MS,
      });
    },
    events: (options = {}) => openEvents(socketPath, options, answerMs),
  };
}

/** The response timeout for changes. It is long because a change runs a preflight, which executes Envoy. */
const CHANGE_ANSWER_MS = 120_000;

function change(
  socket: Target,
  method: "POST" | "PUT" | "PATCH",
  path: string,
  { wait, dryRun, force, persist }: ChangeQuestion,
  body?: unknown,
): Promise<Answer<Changed>> {
  const query = `wait=${wait}&dry_run=${dryRun}&force=${force}${persist === undefined ? "" : `&persist=${persist}`}`;
  return exchange(socket, {
    method,
    target: `${path}?${query}`,
    body: body === undefined ? undefined : JSON.stringify(body),
    timeoutMs: wait === "accepted" ? CHANGE_ANSWER_MS : undefined,
  });
}

interface Target {
  readonly path: string;
  readonly reason: string | undefined;
}

async function exchange<T>({ path: socket, reason }: Target, request: ApiRequest): Promise<Answer<T>> {
  const { method, target } = request;
  const more = reason === undefined || method === "GET"
    ? {}
    : { target: `${target}${target.includes("?") ? "&" : "?"}reason=${encodeURIComponent(reason)}` };
  const response = await sendRequest(socket, { ...request, ...more });
  return "why" in response ? response : await readAnswer(socket, response);
}

interface ApiRequest extends HttpRequest {
  /** How long to wait for the response headers. Default: no timeout. */
  readonly timeoutMs?: number;
}

interface OpenResponse extends HttpResponse {
  readonly connection: HttpConnection;
}

type Unreachable = Extract<Answer<never>, { kind: "absent" }>;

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
      : `request to the supervisor at ${socketPath} failed: ${messageOf(error)}`;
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
  return `cannot connect to ${socketPath}: ${messageOf(error)}`;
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
/** The response size limit. The largest response is the history, with up to 512 kB per service. */
const MAX_BODY_BYTES = 33_554_432;

async function readAnswer<T>(socket: string, response: OpenResponse): Promise<Answer<T>> {
  const timer = setTimeout(() => response.connection.close(), BODY_TIMEOUT_MS);
  try {
    const value: unknown = JSON.parse(await readLimited(response.body, MAX_BODY_BYTES));
    if (response.status < 300) return { kind: "ok", value: value as T };
    return { kind: "problem", problem: value as ProblemDetails };
  } catch (error) {
    return { kind: "absent", why: `reading the response of the supervisor at ${socket} failed: ${messageOf(error)}` };
  } finally {
    clearTimeout(timer);
  }
}

async function openEvents(
  socket: string,
  { afterSeq, follow = true }: { readonly afterSeq?: number; readonly follow?: boolean },
  timeoutMs: number,
): Promise<Answer<EventStream>> {
  const headers: Record<string, string> = afterSeq === undefined ? {} : { "last-event-id": String(afterSeq) };
  const response = await sendRequest(socket, {
    method: "GET",
    target: `/v1/events${follow ? "" : "?follow=false"}`,
    headers,
    timeoutMs,
  });
  if ("why" in response) return response;
  if (response.status !== 200) return await readAnswer(socket, response);
  return { kind: "ok", value: { records: recordsOf(response), close: () => response.connection.close() } };
}

async function* recordsOf(response: OpenResponse): AsyncGenerator<RecordedFact> {
  const [read, decoder] = [eventReader(), new TextDecoder()];
  try {
    for await (const piece of response.body) yield* read(decoder.decode(piece, { stream: true }));
  } catch {
    // The supervisor has exited or `close` was called. Either way, the stream simply ends.
  }
}

function base64(text: string): string {
  return btoa(String.fromCharCode(...new TextEncoder().encode(text)));
}
