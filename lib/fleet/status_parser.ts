/**
 * Parses the response to `GET /v1/status` into what a fleet needs. The response comes from a pod that may be
 * compromised, and parts of it end up in the EnvoyFleet's status, so every value is checked and limited.
 *
 * @module
 */

import * as z from "zod";
import type { NodeProbation, RefusedChange, SlotStatus } from "./model.ts";
import { refusalPolicy } from "../core/model/refusal_policy.ts";

const CENTURY_MS = 100 * 365 * 86_400_000;
const MAX_TEXT_LENGTH = 500;
/** More than the highest `max_draining_epochs`, plus the epochs that are starting, serving or being terminated. */
const MAX_EPOCHS = 200;

/** Free text is truncated rather than rejected, because it quotes Envoy's error messages. */
const text = z.string().transform((value) => value.slice(0, MAX_TEXT_LENGTH).toWellFormed().replace(/\p{Cc}/gu, " "));
const word = z.string().regex(/^[ -~]{0,128}$/);

const serviceSchema = z.object({
  phase: word,
  step: word.optional(),
  note: text.optional(),
  epochs: z.array(z.object({
    role: word,
    epoch: z.int32().min(0),
    version: word.optional(),
    bootstrapDigest: word,
    liveForMs: z.number().min(0).max(CENTURY_MS).optional(),
  })).max(MAX_EPOCHS),
  /** An entry has no pid if another supervisor started the epoch. */
  draining: z.array(z.object({ pid: z.number().optional() })).max(MAX_EPOCHS).default([]),
  probation: z.object({
    // A later epochd may have more outcomes.
    outcome: word.pipe(z.enum(["running", "passed", "failed", "unknown"]).catch("unknown")),
    handoff: z.number().optional(),
    why: text.default(""),
    rollback: z.object({ kind: word }).optional(),
  }).optional(),
  sync: z.object({ state: word, why: text.optional() }).optional(),
  refused: z.array(z.object({
    refusal: z.object({ name: word.optional(), detail: text }),
    bootstrapDigest: word.optional(),
    rolledBackFile: text.optional(),
    mark: word.optional(),
    // epochd 0.3.0, which a node runs until the rollout reaches it, also lists obsolete refusals.
    isCurrent: z.boolean().optional(),
  })).max(100).default([]),
});

const statusSchema = z.object({ services: z.record(word, z.unknown()) });

type Service = z.infer<typeof serviceSchema>;

/**
 * Parses the first service in a status response (the chart runs one per container). Invalid input is treated like an
 * unreachable epochd (`silent`).
 */
export function parseFirstServiceStatus(status: unknown): SlotStatus {
  const [service] = Object.values(statusSchema.safeParse(status).data?.services ?? {});
  return service === undefined ? { kind: "silent", problem: "its status lists no service" } : parseService(service);
}

function parseService(value: unknown): SlotStatus {
  const parsed = serviceSchema.safeParse(value);
  if (parsed.success) return toContainerStatus(parsed.data);
  const { path, message } = parsed.error.issues[0]!;
  return { kind: "silent", problem: `its status is invalid: ${path.join(".")}: ${message}` };
}

function toContainerStatus(
  { phase, step, note = "", epochs, draining, probation, sync, refused }: Service,
): SlotStatus {
  const refusals = refused
    .filter(({ isCurrent, refusal }) => isCurrent !== false && refusalPolicy(refusal).cause !== "remote")
    .map(toRefusedChange);
  if (phase === "standing_by") {
    const able = step === "able" ? "yes" : step === "unable" ? "no" : "unknown";
    return {
      kind: "standby_began",
      able,
      ...(step === "unknown" ? { whyUnknown: note } : {}),
      ...(epochs.length > 0 ? { isDraining: true } : {}),
      ...(probation?.outcome === "failed" ? { probationFailure: probation.why } : {}),
      refusals: able === "no" ? [{ detail: note }, ...refusals] : refusals,
    };
  }
  const newest = epochs.find(({ role }) => role === "newest");
  const isServing = phase === "serving" || phase === "replacing";
  if (!isServing || newest?.liveForMs === undefined) return { kind: "busy", phase, refusals };
  return {
    kind: "serves",
    epoch: newest.epoch,
    version: newest.version,
    drains: draining.length > 0,
    ...(draining.some(({ pid }) => pid === undefined) ? { isOtherSlotDraining: true } : {}),
    bootstrap: newest.bootstrapDigest,
    liveForMs: newest.liveForMs,
    probation: toNodeProbation(probation),
    ...(sync?.state === "failing" ? { whyFailing: sync.why ?? "it has failed its probation" } : {}),
    refusals,
  };
}

function toRefusedChange(
  { refusal, bootstrapDigest, rolledBackFile, mark }: Service["refused"][number],
): RefusedChange {
  return {
    name: refusal.name,
    detail: refusal.detail,
    isRolledBack: rolledBackFile !== undefined,
    bootstrap: bootstrapDigest,
    mark,
  };
}

function toNodeProbation(probation: Service["probation"]): NodeProbation {
  if (probation === undefined) return { outcome: "none", why: "the serving epoch had no probation" };
  const { outcome, why, handoff, rollback } = probation;
  return {
    outcome: rollback?.kind === "done" ? "rolled_back" : outcome,
    why,
    ...(handoff === undefined ? { isFirstStart: true } : {}),
  };
}
