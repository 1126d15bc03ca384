/**
 * Compares an epoch's error rates with its predecessor's and returns a verdict.
 *
 * @module
 */

import { formatDuration } from "../../base/duration.ts";
import { NOTHING } from "./counting.ts";
import {
  type FailureCount,
  type JudgedTraffic,
  type Measurement,
  type Signal,
  SIGNALS,
  type Traffic,
  type Verdict,
  type VerdictSettings,
} from "../model/traffic.ts";

/**
 * Significance threshold in standard errors. Two windows of equal quality differ by this much once in a thousand times.
 */
const SIGNIFICANCE = 3;

const SIGNAL_DESCRIPTIONS: Readonly<Record<Signal, string>> = {
  requests: "requests failed (5xx, or no route)",
  upstreamRequests: "answers of upstreams were 5xx",
  handshakes: "TLS handshakes failed",
  upstreamConnections: "connections to upstreams failed",
};

const MEASUREMENT_NAMES: Readonly<Record<Measurement, string>> = {
  requests: "requests",
  upstreamRequests: "upstream requests",
  handshakes: "TLS handshakes",
  upstreamConnections: "upstream connections",
  slowRequests: "request durations",
  failedListeners: "failed listeners",
};

/** The result of comparing one error rate with the predecessor's. `unsure` means worse, but not significantly. */
type Finding = { readonly kind: "bad" | "unsure" | "good" | "few"; readonly why: string };

/**
 * Compares error ratios, so that the load may change freely. The worst of the ratios decides. Without the predecessor's
 * traffic as a baseline, the verdict is never bad. If some statistics are hidden, it is never good.
 */
export function judgeErrorRatesAgainstBaseline(
  before: Traffic | undefined,
  after: JudgedTraffic,
  settings: VerdictSettings,
): Verdict {
  // Counts are not comparable if only one of the two epochs hides some of their statistics.
  const baseline = (name: Measurement) => isHidden(before, name) === isHidden(after, name) ? before : undefined;
  const findings = [
    ...checkFailedListeners(baseline("failedListeners"), after),
    ...SIGNALS.map((signal) =>
      compareErrorRate(SIGNAL_DESCRIPTIONS[signal], baseline(signal)?.[signal] ?? NOTHING, after[signal], settings)
    ),
    ...checkSlowRequests(baseline("slowRequests")?.slowRequests, after, settings),
  ];
  const speaks = (kind: Finding["kind"]) => findings.find((one) => one.kind === kind);
  const bad = speaks("bad");
  if (bad !== undefined) return { outcome: "bad", why: bad.why };
  if (after.hidden !== undefined) {
    const names = after.hidden.map((name) => MEASUREMENT_NAMES[name]).join(", ");
    return { outcome: "none", why: `not measured: Envoy's statistics are hidden or unavailable for ${names}` };
  }
  const unsure = speaks("unsure");
  if (unsure !== undefined) return { outcome: "none", why: unsure.why };
  const good = speaks("good");
  if (good !== undefined) return { outcome: "good", why: good.why };
  return { outcome: "none", why: `${after.requests.all} requests, expected at least ${settings.minRequests}` };
}

function isHidden(traffic: Traffic | undefined, name: Measurement): boolean {
  return traffic?.hidden?.includes(name) ?? false;
}

/** Checks for listeners that failed to be created. This counts only if the predecessor had no such failure. */
function checkFailedListeners(before: Traffic | undefined, { failedListeners: failed }: Traffic): readonly Finding[] {
  if (failed === 0 || before === undefined || before.failedListeners > 0) return [];
  return [{
    kind: "bad",
    why: `${failed} ${failed === 1 ? "listener" : "listeners"} could not be created, before none`,
  }];
}

/**
 * Checks for an increase in slow requests. It counts only if both halves of the window show it, because upstream
 * connections are new after a handoff and an upstream may pause briefly. It never makes a verdict good.
 */
function checkSlowRequests(
  before: Traffic["slowRequests"],
  { slowRequests: after, halves }: JudgedTraffic,
  settings: VerdictSettings,
): readonly Finding[] {
  if (!before?.all || after?.thresholdMs !== before.thresholdMs) return [];
  const isSlower = ({ slowRequests }: Traffic) => isErrorRateWorse(before, slowRequests ?? NOTHING, settings);
  if (!halves.every(isSlower)) return [];
  return [compareErrorRate(`requests took ${formatDuration(after.thresholdMs)} or longer`, before, after, settings)];
}

function compareErrorRate(
  description: string,
  before: FailureCount,
  after: FailureCount,
  settings: VerdictSettings,
): Finding {
  const why = `${formatFailureCount(after)} ${description}, before ${formatFailureCount(before)}`;
  if (!hasEnoughSamples(after, settings)) return { kind: "few", why };
  if (!isErrorRateWorse(before, after, settings)) return { kind: "good", why };
  return { kind: before.all > 0 && isErrorRateSignificantlyHigher(before, after) ? "bad" : "unsure", why };
}

function isErrorRateWorse(before: FailureCount, after: FailureCount, { maxErrorRatio }: VerdictSettings): boolean {
  return errorRatio(after) - errorRatio(before) > maxErrorRatio;
}

function hasEnoughSamples({ all }: FailureCount, { minRequests }: VerdictSettings): boolean {
  return all > 0 && all >= minRequests;
}

/** Whether enough requests, handshakes or connections were counted to compare at least one error rate. */
export function hasEnoughTraffic(traffic: Traffic, settings: VerdictSettings): boolean {
  return SIGNALS.some((signal) => hasEnoughSamples(traffic[signal], settings));
}

/** Whether the error ratio rose significantly, by the Agresti-Caffo interval, which also holds for small samples. */
function isErrorRateSignificantlyHigher(before: FailureCount, after: FailureCount): boolean {
  const [p, q] = [before, after].map(({ all, bad }) => ({ share: (bad + 1) / (all + 2), of: all + 2 })) as [One, One];
  const error = Math.sqrt(p.share * (1 - p.share) / p.of + q.share * (1 - q.share) / q.of);
  return q.share - p.share > SIGNIFICANCE * error;
}

type One = { readonly share: number; readonly of: number };

function formatFailureCount(share: FailureCount): string {
  return `${share.bad} of ${share.all} (${Number((errorRatio(share) * 100).toFixed(1))} %)`;
}

function errorRatio({ all, bad }: FailureCount): number {
  return all === 0 ? 0 : bad / all;
}

/**
 * Returns the predecessor's traffic to compare a new epoch with: the whole previous window, or its end for error rates
 * that were significantly worse there. An upstream that started failing just before the handoff is not the new epoch's
 * fault.
 */
export function chooseBaseline(wholeWindow: Traffic, endOfWindow: Traffic): Traffic {
  const harder = ([...SIGNALS, "slowRequests"] as const).filter((signal) =>
    isErrorRateSignificantlyHigher(wholeWindow[signal] ?? NOTHING, endOfWindow[signal] ?? NOTHING)
  );
  return { ...wholeWindow, ...Object.fromEntries(harder.map((signal) => [signal, endOfWindow[signal]])) };
}
