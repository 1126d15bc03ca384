/**
 * Converts a handoff history entry to trace spans in OTLP's JSON encoding.
 *
 * @module
 */

import type { HandoffRecord } from "../handoff_history/handoff_tracker.ts";

export interface Span {
  readonly traceId: string;
  readonly spanId: string;
  readonly parentSpanId?: string;
  readonly name: string;
  /** 1 is SPAN_KIND_INTERNAL. */
  readonly kind: 1;
  readonly startTimeUnixNano: string;
  readonly endTimeUnixNano: string;
  readonly attributes: readonly Attribute[];
  /** Code 1 is OK and 2 is ERROR. */
  readonly status: { readonly code: 1 | 2; readonly message?: string };
}

export interface Attribute {
  readonly key: string;
  readonly value: { readonly stringValue: string } | { readonly intValue: string };
}

/**
 * Returns a root span for the handoff, and child spans for the phases that it reached: preflight, start of the
 * successor, and drain of the predecessor.
 */
export function buildHandoffSpans(entry: HandoffRecord): readonly Span[] {
  const { preflightMs, startMs, liveMs, drainMs, refusal, outcome } = entry;
  const beganMs = Date.parse(entry.beganAt);
  const traceId = randomHex(16);
  const rootId = randomHex(8);
  const liveAtMs = liveMs === undefined ? undefined : beganMs + liveMs;
  const endedMs = (liveAtMs ?? beganMs + (preflightMs ?? 0)) + (drainMs ?? 0);
  const failure = outcome === "failed" ? { code: 2, message: refusal?.detail ?? outcome } as const : undefined;
  const childSpan = (name: string, fromMs: number, toMs: number, status: Span["status"] = { code: 1 }): Span => ({
    traceId,
    spanId: randomHex(8),
    parentSpanId: rootId,
    name,
    kind: 1,
    ...encodeSpanTimes(fromMs, toMs),
    attributes: [],
    status,
  });
  // Mark the preflight span as failed only if the handoff failed there. The entry has a bootstrap digest only if
  // preflight passed.
  const passed = entry.bootstrapDigest !== undefined;
  return [
    {
      traceId,
      spanId: rootId,
      name: "handoff",
      kind: 1,
      ...encodeSpanTimes(beganMs, endedMs),
      attributes: buildHandoffAttributes(entry),
      status: failure ?? { code: 1 },
    },
    ...(preflightMs === undefined
      ? []
      : [childSpan("preflight", beganMs, beganMs + preflightMs, passed ? undefined : failure)]),
    ...(liveAtMs === undefined || startMs === undefined ? [] : [childSpan("start", liveAtMs - startMs, liveAtMs)]),
    ...(liveAtMs === undefined || drainMs === undefined ? [] : [childSpan("drain", liveAtMs, liveAtMs + drainMs)]),
  ];
}

function buildHandoffAttributes(entry: HandoffRecord): readonly Attribute[] {
  const values: Readonly<Record<string, string | number | undefined>> = {
    "epochd.service": entry.service,
    "epochd.handoff": entry.handoff,
    "epochd.epoch.from": entry.from,
    "epochd.epoch.to": entry.to,
    "epochd.trigger.source": entry.source,
    "epochd.trigger.who": entry.who,
    "epochd.outcome": entry.outcome,
    "epochd.refusal": entry.refusal?.name,
    "epochd.bootstrap.digest": entry.bootstrapDigest,
    "epochd.binary.digest": entry.binaryDigest,
    "epochd.envoy.version.from": entry.fromVersion,
    "epochd.envoy.version.to": entry.envoyVersion,
    "epochd.connections.at_drain": entry.connectionsAtDrain,
    "epochd.connections.at_end": entry.connectionsAtEnd,
    "epochd.cut_reason": entry.cutReason,
  };
  return Object.entries(values).flatMap(([key, value]) => value === undefined ? [] : [encodeAttribute(key, value)]);
}

/** Encodes a string or integer as an OTLP attribute. */
export function encodeAttribute(key: string, value: string | number): Attribute {
  return { key, value: typeof value === "number" ? { intValue: String(value) } : { stringValue: value } };
}

function encodeSpanTimes(fromMs: number, toMs: number): Pick<Span, "startTimeUnixNano" | "endTimeUnixNano"> {
  return { startTimeUnixNano: toUnixNanos(fromMs), endTimeUnixNano: toUnixNanos(Math.max(fromMs, toMs)) };
}

/** Converts Unix milliseconds to nanoseconds. Uses BigInt because the result exceeds the safe integer range. */
function toUnixNanos(ms: number): string {
  return String(BigInt(Math.round(ms * 1000)) * 1000n);
}

function randomHex(bytes: number): string {
  return [...crypto.getRandomValues(new Uint8Array(bytes))].map((byte) => byte.toString(16).padStart(2, "0")).join("");
}
