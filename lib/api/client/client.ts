// Owns: what a supervisor can be asked, and its answers as values. Must not: print, or know sockets.

import {
  HttpConnection,
  type HttpRequest,
  type HttpResponse,
  ResponseTimeout,
} from "../../adapters/http/http_client.ts";
import { readLimited } from "../../base/limited_read.ts";
import type { Waiting } from "../../core/status/status.ts";
import type { ChangeDone } from "../../config/rules/change.ts";
import type { WrittenConfig } from "../../config/fields/written.ts";
import type { LedgerEntry } from "../../observe/ledger/ledger.ts";
import type { RecordedFact } from "../../observe/record.ts";
import type { BinaryList } from "../../runtime/binaries/binaries.ts";
import type { RefusedChange } from "../../runtime/configuration/refused_changes.ts";
import type { SupervisorStatus } from "../../runtime/control.ts";
import { eventReader } from "./event_reader.ts";
import type { Until } from "../routes/outcome.ts";
import type { ProblemDetails } from "../../http/problem_json.ts";
import { messageOf } from "../../base/errors.ts";

export type Answer<T> =
  | { readonly kind: "ok"; readonly value: T }
  | { readonly kind: "problem"; readonly problem: ProblemDetails }
  /** No supervisor answers there; `why` is for people. */
  | { readonly kind: "absent"; readonly why: string };

/** What a drained restart would cut. */
export interface RestartPlan {
  readonly service: string;
  /** Open now; absent where Envoy did not say. */
  readonly connections?: number;
  readonly drainTimeMs?: number;
}

export interface RestartQuestion {
  readonly wait: Until;
  readonly force: boolean;
  readonly drained?: boolean;
  readonly takeover?: boolean;
  readonly gated?: boolean;
}

export interface Restarted {
  readonly service: string;
  readonly request: string;
  readonly outcome: Until;
  /** Absent where its turn has come. */
  readonly waiting?: Waiting;
  readonly from?: number;
  readonly to?: number;
}

export interface PushQuestion {
  readonly pieces: AsyncIterable<Uint8Array>;
  readonly sizeBytes?: number;
  readonly sha256?: string;
  readonly signature?: string;
  readonly force: boolean;
  readonly drained: boolean;
}

export interface SwitchAnswer {
  readonly service: string;
  readonly outcome: "unchanged" | Until;
  /** Absent: the installed one. */
  readonly digest?: string;
  readonly version?: string;
  readonly request?: string;
  /** Absent where its turn has come. */
  readonly waiting?: Waiting;
}

export interface EventStream {
  /** Ends when the supervisor ends, or `close` is called. */
  readonly records: AsyncIterable<RecordedFact>;
  close(): void;
}

/** What became of a configuration that was asked for; with `wait`, of its new epochs too. */
export type Changed = Omit<ChangeDone, "kind">;

export interface ChangeQuestion {
  readonly wait: Until;
  readonly dryRun: boolean;
  readonly force: boolean;
  /** Absent: as the configuration says. */
  readonly persist?: boolean;
}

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

export interface PastRefusal extends RefusedChange {
  readonly kind: "refusal";
}

export interface PastHandoff extends LedgerEntry {
  readonly kind: "handoff";
}

export interface History {
  readonly handoffs: readonly PastHandoff[];
  readonly configurations: readonly PastConfig[];
  /** Changes of the configuration that were not taken, since the start of the supervisor; newest first. */
  readonly refusals: readonly PastRefusal[];
}

export interface Upgraded {
  readonly executable: string;
  readonly version: string;
  /** Absent with `dryRun`. */
  readonly pid?: number;
}

export interface Client {
  status(options?: { readonly connections: boolean }): Promise<Answer<SupervisorStatus>>;
  restart(service: string, question: RestartQuestion): Promise<Answer<Restarted>>;
  /** Of this node in its fleet. */
  releasePlace(service: string): Promise<Answer<{ readonly service: string }>>;
  /** Does nothing. */
  planRestart(service: string): Promise<Answer<RestartPlan>>;
  /** Ends what drains. */
  finishDrain(service: string): Promise<Answer<{ readonly service: string; readonly epoch: number }>>;
  /** Waits for the checks, not for the new epoch. */
  push(service: string, upload: PushQuestion): Promise<Answer<SwitchAnswer>>;
  rollBackBinary(
    service: string,
    options: { readonly to?: string; readonly force: boolean; readonly drained: boolean },
  ): Promise<Answer<SwitchAnswer>>;
  binaries(service: string): Promise<Answer<BinaryList>>;
  config(): Promise<Answer<WrittenConfig>>;
  reload(question: ChangeQuestion): Promise<Answer<Changed>>;
  putConfig(config: unknown, question: ChangeQuestion): Promise<Answer<Changed>>;
  patchConfig(patch: unknown, question: ChangeQuestion): Promise<Answer<Changed>>;
  rollback(to: string | undefined, question: ChangeQuestion): Promise<Answer<Changed>>;
  history(): Promise<Answer<History>>;
  upgrade(executable: string, options: { readonly dryRun: boolean }): Promise<Answer<Upgraded>>;
  /** Resolves once subscribed: nothing that happens from then on is missed. `follow: false` ends after what is held. */
  events(options?: { readonly afterSeq?: number; readonly follow?: boolean }): Promise<Answer<EventStream>>;
}

/** A supervisor answers in milliseconds; one that hangs must not hang its client. */
const DEFAULT_ANSWER_MS = 10_000;

/** `reason`: goes along with everything that changes something. */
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

/** A preflight asks Envoy itself, so a change may take its time. */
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

/** A supervisor sends the body together with the head. */
const BODY_TIMEOUT_MS = 30_000;
/** The largest response is the history: up to 512 kB for each service. */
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
    // The supervisor ended in the middle, or `close` was called: the end of the records says so.
  }
}

function base64(text: string): string {
  return btoa(String.fromCharCode(...new TextEncoder().encode(text)));
}
