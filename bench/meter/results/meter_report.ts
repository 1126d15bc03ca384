/**
 * Defines the drop meter's report and aggregates raw measurements into it.
 *
 * @module
 */
import {
  attributeLossToEnvoyLimitation,
  type DrainTimes,
  type EnvoyLimitation,
  type RestartRecord,
} from "./envoy_limitations.ts";
import { CONNECTIONS, type LoadReport } from "../load/load.ts";
import { type Protocol, PROTOCOLS } from "../protocols.ts";
import type { Counts, Loss, LossKind } from "./tally.ts";
import { longestGapBetweenResponsesMs, percentile, summarizeResponsesByTimeWindow, type Window } from "./timeline.ts";

export type Scenario = "restart" | "upgrade" | "roll" | "stop";

export interface Row {
  readonly protocol: Protocol | "load";
  readonly title: string;
  readonly unit: string;
  readonly sent: number;
  readonly answered: number;
  /** Losses that count against the supervisor, by kind. */
  readonly drops: Readonly<Partial<Record<LossKind, number>>>;
  /** Losses caused by Envoy's own limitations. */
  readonly limits: Readonly<Partial<Record<EnvoyLimitation, number>>>;
  readonly closeNotices: number;
  readonly idleClosed: number;
  /**
   * Connections that were open when a successor became LIVE and got a response afterwards. `heldForFullDrain` counts those
   * that kept getting responses for the whole drain time.
   */
  readonly heldAcross: number;
  readonly heldForFullDrain: number;
  readonly p50Ms: number;
  readonly p99Ms: number;
  readonly slowestMs: number;
  /** The longest time without a response. Undefined for uploads, which only get a response at the end. */
  readonly longestGapMs?: number;
}

export interface ReportedLoss {
  readonly protocol: Protocol | "load";
  readonly kind: LossKind;
  /** Time of the loss, relative to the start of the scenario. */
  readonly atMs: number;
  readonly detail: string;
  /**
   * The Envoy limitation that caused the loss, if any. `mark` is then the number of the restart in which it happened.
   */
  readonly limit?: EnvoyLimitation;
  readonly mark?: number;
}

/** Losses caused by Envoy's limitations in handoffs from one Envoy version to another. */
export interface LimitationCounts {
  readonly from: string;
  readonly to: string;
  readonly handoffs: number;
  readonly counts: Readonly<Partial<Record<EnvoyLimitation, number>>>;
}

export interface ScenarioReport {
  readonly scenario: Scenario;
  readonly subject: string;
  readonly key: string;
  readonly envoy: string;
  readonly startMs: number;
  readonly durationMs: number;
  readonly marks: readonly RestartRecord[];
  readonly rows: readonly Row[];
  readonly drops: number;
  /**
   * Times at which the long-lived clients lost a request through the supervisor's fault. Excludes the background load.
   */
  readonly dropsAtMs: readonly number[];
  /**
   * The first few lost requests that count against the supervisor, followed by the first few losses caused by Envoy's
   * limitations.
   */
  readonly losses: readonly ReportedLoss[];
  readonly ownLimits: readonly LimitationCounts[];
  readonly load: { readonly tool: "wrk" | "deno"; readonly perSecond: number; readonly restarts: number };
  readonly windows: readonly Window[];
  /** Why the scenario was aborted, if it was. */
  readonly problem?: string;
}

export interface MeterReport {
  readonly date: string;
  readonly bounds: DrainTimes;
  /** Command line of the other supervisor, with its placeholders unexpanded. */
  readonly peer?: string;
  readonly requestsPerSecond: number;
  /** How long each client kept a stream or connection open before starting the next one. */
  readonly sessionMs: number;
  /** Protocols that were not measured, each with the reason. */
  readonly missing: readonly { readonly title: string; readonly why: string }[];
  readonly scenarios: readonly ScenarioReport[];
}

export interface Measurements {
  readonly scenario: Scenario;
  readonly subject: string;
  readonly key: string;
  readonly envoy: string;
  readonly marks: readonly RestartRecord[];
  readonly bounds: DrainTimes;
  readonly counts: ReadonlyMap<Protocol, Counts>;
  readonly load: LoadReport;
  readonly problem?: string;
}

export const WINDOW_MS = 250;
const KEPT_LOSSES = 20;

export function scenarioReport(measured: Measurements): ScenarioReport {
  const { marks, bounds, counts, load, problem, scenario, subject, key, envoy } = measured;
  const { startMs, endMs } = load;
  const classify = (protocol: Protocol | "load", losses: readonly Loss[]) =>
    losses.map((loss): ReportedLoss => {
      const excuse = attributeLossToEnvoyLimitation(protocol, loss, marks, bounds);
      const atMs = Math.round(loss.atMs - startMs);
      const seen = { protocol, kind: loss.kind, atMs, detail: loss.detail };
      return excuse === undefined ? seen : { ...seen, limit: excuse.limit, mark: excuse.mark.number };
    });
  const judged = [...counts].map(([protocol, counts]) => ({
    protocol,
    counts,
    seen: classify(protocol, counts.losses),
  }));
  const loadSeen = classify("load", loadGeneratorErrorsToLosses(load, marks));
  const rows = [
    ...judged.map(({ protocol, counts, seen }) => protocolRow(protocol, counts, seen, measured)),
    backgroundLoadRow(load, loadSeen),
  ];
  const all = [...judged.flatMap(({ seen }) => seen), ...loadSeen].sort((a, b) => a.atMs - b.atMs);
  const drops = all.filter(({ limit }) => limit === undefined);
  // The load generator reports most errors without a time, so list one summary entry for each kind of error.
  const listed = [...drops.filter(({ protocol }) => protocol !== "load"), ...summarizeLoadDrops(drops)];
  return {
    scenario,
    subject,
    key,
    envoy,
    startMs: Math.round(startMs),
    durationMs: Math.round(endMs - startMs),
    marks,
    rows,
    drops: drops.length,
    ownLimits: countEnvoyCausedLossesByVersion(marks, all),
    dropsAtMs: [...new Set(listed.flatMap(({ protocol, atMs }) => protocol === "load" ? [] : [atMs]))],
    losses: [...listed.slice(0, KEPT_LOSSES), ...all.filter(({ limit }) => limit !== undefined).slice(0, KEPT_LOSSES)],
    load: {
      tool: load.tool,
      perSecond: Math.round(load.responses.length * 1000 / (backgroundLoadEndedAtMs(load) - startMs)),
      restarts: load.restartsAtMs.length,
    },
    windows: summarizeResponsesByTimeWindow(load.responses, startMs, endMs, WINDOW_MS),
    problem,
  };
}

function protocolRow(
  protocol: Protocol,
  counts: Counts,
  losses: readonly ReportedLoss[],
  { marks, bounds }: Measurements,
): Row {
  const { title, unit } = PROTOCOLS[protocol];
  const { sent, answered, closeNotices, idleClosed, latency, longestGapMs, sessions } = counts;
  const live = marks.flatMap(({ kind, liveAtMs }) => kind === "handoff" && liveAtMs !== undefined ? [liveAtMs] : []);
  const sessionsOver = (ms: number) =>
    sessions.filter(({ openedAtMs, lastAtMs }) => live.some((at) => openedAtMs < at && lastAtMs >= at + ms)).length;
  return {
    protocol,
    title,
    unit,
    sent,
    answered,
    ...countLossesByCause(losses),
    closeNotices,
    idleClosed,
    heldAcross: sessionsOver(0),
    heldForFullDrain: sessionsOver(bounds.drainTimeMs),
    p50Ms: latency.p50Ms,
    p99Ms: latency.p99Ms,
    slowestMs: latency.maxMs,
    // An upload gets no response until it is complete, so its gaps are meaningless.
    ...(protocol !== "upload" && { longestGapMs }),
  };
}

function backgroundLoadRow(load: LoadReport, losses: readonly ReportedLoss[]): Row {
  const took = load.responses.map(({ tookMs }) => tookMs).sort((a, b) => a - b);
  const round = (ms: number) => Math.round(ms * 100) / 100;
  return {
    protocol: "load",
    title: `load (${load.tool}), HTTP/1.1 keep-alive`,
    unit: "requests",
    sent: took.length + losses.length,
    answered: took.length,
    ...countLossesByCause(losses),
    closeNotices: load.closeNotices,
    idleClosed: 0,
    heldAcross: 0,
    heldForFullDrain: 0,
    p50Ms: round(percentile(took, 0.5)),
    p99Ms: round(percentile(took, 0.99)),
    slowestMs: round(percentile(took, 1)),
    longestGapMs: Math.round(
      longestGapBetweenResponsesMs(
        load.responses,
        load.responses[0]?.atMs ?? load.startMs,
        backgroundLoadEndedAtMs(load),
      ),
    ),
  };
}

/** Returns when the background load ended. In the stop scenario, that is before the end of the measurement. */
function backgroundLoadEndedAtMs({ responses, endMs }: LoadReport): number {
  const last = responses.reduce((latest, { atMs }) => Math.max(latest, atMs), 0);
  return last === 0 || endMs - last < 1_000 ? endMs : last;
}

/**
 * Converts the load generator's errors to losses. The errors have no timestamps. They get the load's start time, so
 * that they count as drops. In the stop scenario they get the time of the stop instead, so that they can be attributed
 * to Envoy shutting down.
 */
function loadGeneratorErrorsToLosses(load: LoadReport, restarts: readonly RestartRecord[]): Loss[] {
  const stop = restarts.find(({ kind }) => kind === "stop");
  const atMs = stop?.triggeredAtMs ?? load.startMs;
  const kinds = ["refused", "reset", "unanswered"] as const;
  // wrk retries a refused connection thousands of times in an outage, so count at most one per connection and restart.
  const most = load.tool === "wrk" ? CONNECTIONS * Math.max(1, restarts.length) : Infinity;
  const refused = Math.min(load.errors.refused, most);
  const errors = { ...load.errors, refused };
  const counted = kinds.flatMap((kind) =>
    Array.from({ length: errors[kind] }, () => ({ kind, sentAtMs: atMs, atMs, detail: `counted by ${load.tool}` }))
  );
  return [
    ...counted,
    ...load.wrong.map(({ sentAtMs, atMs, status }) => ({
      kind: "wrong" as const,
      sentAtMs,
      atMs,
      detail: `status ${status}`,
    })),
  ];
}

function summarizeLoadDrops(drops: readonly ReportedLoss[]): ReportedLoss[] {
  const of = (kind: LossKind) => drops.filter((loss) => loss.protocol === "load" && loss.kind === kind);
  return (["reset", "refused", "unanswered", "wrong"] as const).flatMap((kind) => {
    const [first, ...rest] = of(kind);
    return first === undefined ? [] : [{ ...first, detail: `${rest.length + 1} ${kind}, ${first.detail}` }];
  });
}

function countEnvoyCausedLossesByVersion(
  restarts: readonly RestartRecord[],
  losses: readonly ReportedLoss[],
): LimitationCounts[] {
  const found = new Map<
    string,
    { from: string; to: string; handoffs: number; counts: Partial<Record<EnvoyLimitation, number>> }
  >();
  for (const { kind, number, from, to = "none" } of restarts) {
    if (kind !== "handoff" && kind !== "stop") continue;
    const path = found.get(`${from} ${to}`) ?? { from, to, handoffs: 0, counts: {} };
    found.set(`${from} ${to}`, path);
    path.handoffs++;
    for (const { limit, mark } of losses) {
      if (limit !== undefined && mark === number) path.counts[limit] = (path.counts[limit] ?? 0) + 1;
    }
  }
  return [...found.values()];
}

function countLossesByCause(losses: readonly ReportedLoss[]): Pick<Row, "drops" | "limits"> {
  const drops: Partial<Record<LossKind, number>> = {};
  const limits: Partial<Record<EnvoyLimitation, number>> = {};
  for (const { kind, limit } of losses) {
    if (limit === undefined) drops[kind] = (drops[kind] ?? 0) + 1;
    else limits[limit] = (limits[limit] ?? 0) + 1;
  }
  return { drops, limits };
}
