/**
 * Polls the epochd of each pod until all serve a bootstrap, one refuses it, or time runs out.
 *
 * @module
 */

import { setTimeout as delay } from "node:timers/promises";
import { getErrorMessage } from "../../base/errors.ts";
import { TaskQueue } from "../../base/task_queue.ts";
import type { RefusedChange, SlotStatus } from "../../fleet/model.ts";
import { parseFirstServiceStatus } from "../../fleet/status_parser.ts";
import { shortDigest } from "../../observe/format.ts";
import type { KubernetesPod, PodClient } from "./pod_client.ts";

const REQUEST_TIMEOUT_MS = 20_000;
const MAX_CONCURRENT_EXECS = 16;
const MAX_DETAIL_LENGTH = 1_000;
const STATUS_COMMAND = ["epochd", "status", "--json"];

/** Whether one pod serves the bootstrap. `pending`: it responded, and may still load the bootstrap. */
export interface PodResult {
  readonly pod: string;
  readonly kind: "serving" | "refused" | "pending" | "unknown";
  readonly detail: string;
}

export interface PodCheckOptions {
  readonly selector: string;
  /** The containers that run epochd. One of them must serve. */
  readonly containers: readonly string[];
  /** The SHA-256 of the expected bootstrap. */
  readonly digest: string;
  /** No poll starts after this time. Requests in progress get another 20 s. */
  readonly timeoutMs: number;
  readonly intervalMs: number;
}

/** The outcome of the last poll. */
export type PodCheck =
  | { readonly kind: "checked"; readonly pods: readonly PodResult[] }
  | { readonly kind: "failed"; readonly problem: string };

/** Whether there are pods, and all of them serve the bootstrap. */
export function isServedEverywhere(check: PodCheck): boolean {
  return check.kind === "checked" && check.pods.every(({ kind }) => kind === "serving");
}

/** Polls until the outcome is final or the timeout has passed. Never rejects. */
export async function waitForPods(client: PodClient, options: PodCheckOptions): Promise<PodCheck> {
  const deadlineMs = performance.now() + options.timeoutMs;
  const limit = AbortSignal.timeout(options.timeoutMs + REQUEST_TIMEOUT_MS);
  const createSignal = () => AbortSignal.any([limit, AbortSignal.timeout(REQUEST_TIMEOUT_MS)]);
  // A pod that serves the bootstrap is not queried again, because each query starts a process in its container.
  let serving: readonly PodResult[] = [];
  for (;;) {
    const check = await pollPods(client, options, serving, createSignal);
    const pods = check.kind === "checked" ? check.pods : [];
    const isFinal = isServedEverywhere(check) || pods.some(({ kind }) => kind === "refused");
    if (isFinal || performance.now() + options.intervalMs >= deadlineMs) return check;
    serving = pods.filter(({ kind }) => kind === "serving");
    await delay(options.intervalMs);
  }
}

async function pollPods(
  client: PodClient,
  { selector, containers, digest }: PodCheckOptions,
  serving: readonly PodResult[],
  createSignal: () => AbortSignal,
): Promise<PodCheck> {
  let pods: readonly KubernetesPod[];
  try {
    pods = (await client.listPods(selector, createSignal())).filter(isActive);
  } catch (error) {
    return { kind: "failed", problem: `list the pods: ${getErrorMessage(error).slice(0, MAX_DETAIL_LENGTH)}` };
  }
  if (pods.length === 0) return { kind: "failed", problem: `no active pod matches ${selector}` };
  const queue = new TaskQueue(MAX_CONCURRENT_EXECS);
  const checkPod = async (pod: KubernetesPod): Promise<PodResult> => {
    const statuses = containers.map((name) => queue.run(() => queryContainer(client, pod, name, createSignal())));
    const { kind, detail } = classifyPod(await Promise.all(statuses), digest);
    return { pod: pod.metadata.name, kind, detail: detail.slice(0, MAX_DETAIL_LENGTH) };
  };
  const results = pods.map((pod) => serving.find((known) => known.pod === pod.metadata.name) ?? checkPod(pod));
  return { kind: "checked", pods: await Promise.all(results) };
}

/** Whether a pod is neither terminating nor evicted. */
function isActive({ metadata, status }: KubernetesPod): boolean {
  return metadata.deletionTimestamp === undefined && status.phase !== "Failed" && status.phase !== "Succeeded";
}

async function queryContainer(
  client: PodClient,
  { metadata, status }: KubernetesPod,
  container: string,
  signal: AbortSignal,
): Promise<SlotStatus> {
  const { state, lastState } = status.containerStatuses?.find(({ name }) => name === container) ?? {};
  if (state?.running === undefined) {
    // An epochd that refuses its first bootstrap exits. Its termination message is the end of its log.
    const exit = state?.terminated ?? lastState?.terminated;
    const lastLine = exit?.message?.trim().split("\n").at(-1) ?? "no message";
    const cause = exit === undefined ? "" : `; it exited with code ${exit.exitCode}: ${lastLine}`;
    const reason = state?.waiting?.reason ?? `the pod is ${status.phase}`;
    return { kind: "silent", problem: `container ${container} is not running (${reason})${cause}` };
  }
  try {
    return parseFirstServiceStatus(JSON.parse(await client.exec(metadata.name, container, STATUS_COMMAND, signal)));
  } catch (error) {
    return { kind: "silent", problem: `run epochd status in container ${container}: ${getErrorMessage(error)}` };
  }
}

/** Decides from the status of a pod's Envoy containers whether it serves the bootstrap with this digest. */
function classifyPod(statuses: readonly SlotStatus[], digest: string): Omit<PodResult, "pod"> {
  const active = statuses.find((status) => status.kind === "serves");
  if (active?.bootstrap === digest) {
    if (active.whyFailing !== undefined) return { kind: "refused", detail: active.whyFailing };
    return { kind: "serving", detail: `epoch ${active.epoch}` };
  }
  const current = active === undefined ? "" : `still serves bootstrap ${shortDigest(active.bootstrap)}`;
  // A standby's refusal does not keep the serving container from loading the bootstrap.
  const refusals = active?.refusals ?? statuses.flatMap((status) => status.kind === "silent" ? [] : status.refusals);
  const refused = refusals.find(({ bootstrap }) => bootstrap === digest);
  if (refused !== undefined) {
    return { kind: "refused", detail: `${describeRefusal(refused)}${current && `; ${current}`}` };
  }
  // The refusal of a missing file has no digest, so it may or may not concern this bootstrap.
  const other = refusals.find(({ bootstrap }) => bootstrap === undefined);
  const hint = other === undefined ? "" : `; last refusal: ${describeRefusal(other)}`;
  if (active !== undefined) return { kind: "pending", detail: current + hint };
  const problems = statuses.flatMap((status) => status.kind === "silent" ? [status.problem] : []);
  if (problems.length > 0) return { kind: "unknown", detail: problems.join("; ") };
  const phases = statuses.map((status) => status.kind === "busy" ? status.phase : "standing_by");
  return { kind: "pending", detail: `no Envoy is serving (${phases.join(", ")})${hint}` };
}

function describeRefusal({ name, detail }: RefusedChange): string {
  return name === undefined ? detail : `${name}: ${detail}`;
}
