/**
 * epochd's Prometheus metrics, derived from facts. Import this module lazily, because it loads prom-client.
 *
 * @module
 */

import client from "prom-client";
import type { CutReason } from "../../core/model/draining.ts";
import type { Fact } from "../../core/model/fact.ts";
import { addProcessMetrics } from "./process_metrics.ts";
import { addStatusGauges, type StatusSources } from "./status_gauges.ts";
import type { RecordedFact } from "../record.ts";
import type { ApiRequest } from "../telemetry_source.ts";
import { runtime, version } from "../../base/version.ts";
import type { TriggerSource } from "../../core/model/desired.ts";

/**
 * Histogram buckets in seconds. An Envoy start takes 0.05 s to a minute, and a drain up to the parent shutdown time.
 */
const START_BUCKETS = [0.05, 0.1, 0.25, 0.5, 1, 2.5, 5, 10, 30, 60];
const DRAIN_BUCKETS = [0.5, 1, 5, 10, 20, 30, 45, 60, 120, 300, 600, 900, 1800];

const SOURCES: readonly TriggerSource[] = [
  "signal",
  "bootstrap",
  "binary",
  "files",
  "config",
  "api",
  "push",
  "recovery",
  "rollback",
  "retry",
  "slot",
  "probation",
];

const CUT_REASONS: readonly CutReason[] = ["deadline", "limit", "memory", "request", "stop", "abort", "udp"];

export interface MetricsSources extends StatusSources {
  readonly droppedLogLines: () => number;
  /** Returns how often a relay of the service has died or could not be started. */
  readonly relayFailures: (service: string) => number;
}

/** A Prometheus registry whose counters and histograms are updated by passing facts to `observe`. */
export class Metrics {
  readonly registry = new client.Registry();
  readonly #handoffs = this.#createCounter(
    "epochd_handoffs_total",
    "Hot restarts by trigger source and result (live or failed)",
    [
      "service",
      "source",
      "result",
    ],
  );
  readonly #triggers = this.#createCounter(
    "epochd_triggers_total",
    "Hot restart requests by source and outcome: accepted, coalesced (merged with a queued request) or dropped",
    ["service", "source", "answer"],
  );
  readonly #refusals = this.#createCounter(
    "epochd_refusals_total",
    "Hot restarts that were refused or failed, by reason",
    [
      "service",
      "reason",
    ],
  );
  readonly #exits = this.#createCounter(
    "epochd_child_exits_total",
    "Envoy process exits by role and cause: clean (exit code 0), failed, or the name of a signal",
    ["service", "role", "how"],
  );
  readonly #deaths = this.#createCounter(
    "epochd_newest_deaths_total",
    "Unexpected exits of the serving Envoy, by the recovery action taken",
    [
      "service",
      "answer",
    ],
  );
  readonly #spawns = this.#createCounter("epochd_epochs_spawned_total", "Envoy processes started", ["service"]);
  readonly #repairs = this.#createCounter(
    "epochd_segment_repairs_total",
    "Checks of Envoy's shared memory after a failed start, by result: clean, cleared (INITIALIZING flag was set) or failed",
    ["service", "result"],
  );
  readonly #cutConnections = this.#createCounter(
    "epochd_connections_cut_total",
    "Connections known to be open when a draining epoch was terminated, by reason: deadline, limit, memory, request, stop, abort or udp",
    ["service", "reason"],
  );
  readonly #uncountedCuts = this.#createCounter(
    "epochd_uncounted_cuts_total",
    "Draining epochs that were terminated with an unknown number of connections, by reason",
    ["service", "reason"],
  );
  readonly #droppedPackets = this.#createCounter(
    "epochd_udp_packets_dropped_total",
    "UDP packets that a draining epoch forwarded and its successor did not take",
    ["service"],
  );
  readonly #probations = this.#createCounter(
    "epochd_probations_total",
    "Probations of changes, by outcome: passed, failed or unknown",
    ["service", "outcome"],
  );
  readonly #watches = this.#createCounter(
    "epochd_watch_changes_total",
    "Times a file watch started or changed mode, by watched file and new mode",
    [
      "service",
      "subject",
      "mode",
    ],
  );
  readonly #markers = this.#createCounter(
    "epochd_marker_failures_total",
    "Times the ready marker file could not be written",
    [
      "service",
    ],
  );
  readonly #hung = this.#createCounter("epochd_epoch_hangs_total", "Times the serving Envoy was found hung", [
    "service",
  ]);
  readonly #requests = this.#createCounter("epochd_api_requests_total", "Requests to epochd's own API", [
    "route",
    "method",
    "code",
  ]);
  readonly #live = this.#createHistogram(
    "epochd_epoch_start_seconds",
    "Time from spawning an Envoy until it is LIVE",
    START_BUCKETS,
  );
  readonly #preflight = this.#createHistogram(
    "epochd_preflight_seconds",
    "Duration of the preflight checks before an Envoy is started",
    START_BUCKETS,
  );
  readonly #handoff = this.#createHistogram(
    "epochd_handoff_seconds",
    "Time from the start of a handoff until the new Envoy is LIVE",
    START_BUCKETS,
  );
  readonly #drain = this.#createHistogram(
    "epochd_drain_seconds",
    "Time from the new Envoy becoming LIVE until its predecessor exits",
    DRAIN_BUCKETS,
  );
  readonly #gap = this.#createHistogram(
    "epochd_service_gap_seconds",
    "Duration of outages in which no Envoy accepted connections",
    START_BUCKETS,
  );
  readonly #handoffSources = new Map<string, TriggerSource>();
  readonly #knownServices = new Set<string>();

  constructor(private readonly sources: MetricsSources) {
    this.#registerBuildInfo();
    addStatusGauges(this.registry, sources);
    const { droppedLogLines, relayFailures, status } = sources;
    new client.Counter({
      name: "epochd_relay_restarts_total",
      help: "Times epochd started a relay again, because it had died or could not be started",
      labelNames: ["service"],
      registers: [this.registry],
      collect() {
        this.reset();
        for (const service of Object.keys(status())) this.inc({ service }, relayFailures(service));
      },
    });
    new client.Counter({
      name: "epochd_log_lines_dropped_total",
      help: "Lines of epochd's own log dropped because the output was too slow or failed",
      registers: [this.registry],
      collect() {
        this.reset();
        this.inc(droppedLogLines());
      },
    });
    addProcessMetrics(this.registry);
  }

  /** Renders all metrics in the Prometheus text format and returns the text with its content type. */
  async render(): Promise<{ readonly text: string; readonly type: string }> {
    for (const service of Object.keys(this.sources.status())) this.#initServiceSeries(service);
    return { text: await this.registry.metrics(), type: this.registry.contentType };
  }

  countApiRequest({ route, method, code }: ApiRequest): void {
    this.#requests.inc({ route, method, code: String(code) });
  }

  readonly observe = ({ service, fact }: RecordedFact): void => {
    // Events about the supervisor itself have an empty service name and must not create per-service series.
    if (service === "") return;
    this.#initServiceSeries(service);
    switch (fact.kind) {
      case "trigger_accepted":
        return this.#triggers.inc({ service, source: fact.source, answer: "accepted" });
      case "trigger_coalesced":
        return this.#triggers.inc({ service, source: fact.source, answer: "coalesced" });
      case "trigger_dropped":
        this.#refusals.inc({ service, reason: fact.refusal.name });
        return this.#triggers.inc({ service, source: fact.source, answer: "dropped" });
      case "watch_changed":
        return this.#watches.inc({ service, subject: fact.subject, mode: fact.mode });
      case "preflight_passed":
      case "preflight_refused":
        return this.#preflight.observe({ service }, fact.tookMs / 1000);
      case "epoch_spawned":
        return this.#spawns.inc({ service });
      case "epoch_live":
        return this.#live.observe({ service }, fact.tookMs / 1000);
      case "epoch_exited":
        return this.#exits.inc({ service, role: fact.role, how: exitCauseLabel(fact) });
      case "serving_epoch_died":
        return this.#deaths.inc({ service, answer: fact.answer });
      case "epoch_hung":
        return this.#hung.inc({ service });
      case "segment_repaired":
        return this.#repairs.inc({ service, result: fact.cleared ? "cleared" : "clean" });
      case "segment_repair_failed":
        return this.#repairs.inc({ service, result: "failed" });
      case "probation_ended":
        return this.#probations.inc({ service, outcome: fact.outcome });
      case "drain_cut":
        if (fact.connections === undefined) return this.#uncountedCuts.inc({ service, reason: fact.why });
        return this.#cutConnections.inc({ service, reason: fact.why }, fact.connections);
      case "drain_ended":
        if (fact.connections === undefined) return this.#uncountedCuts.inc({ service, reason: "stop" });
        return this.#cutConnections.inc({ service, reason: "stop" }, fact.connections);
      case "udp_packets_dropped":
        return this.#droppedPackets.inc({ service }, fact.packets);
      case "service_gap":
        return this.#gap.observe({ service }, fact.durationMs / 1000);
      case "marker_failed":
        return this.#markers.inc({ service });
      case "hand_back_requested":
        return void this.#handoffSources.set(`${service} ${fact.handoff}`, fact.source);
      case "handoff_began":
      case "handoff_live":
      case "handoff_done":
      case "handoff_failed":
        return this.#countHandoff(service, fact);
      default:
        return;
    }
  };

  #countHandoff(service: string, fact: Extract<Fact, { kind: `handoff_${"began" | "live" | "done" | "failed"}` }>) {
    const key = `${service} ${fact.handoff}`;
    const source = this.#handoffSources.get(key) ?? "unknown";
    switch (fact.kind) {
      case "handoff_began":
        this.#handoffSources.set(key, fact.source);
        return;
      case "handoff_live":
        this.#handoffs.inc({ service, source, result: "live" });
        return this.#handoff.observe({ service }, fact.tookMs / 1000);
      case "handoff_done":
        this.#handoffSources.delete(key);
        return this.#drain.observe({ service }, fact.drainedMs / 1000);
      case "handoff_failed":
        this.#handoffSources.delete(key);
        this.#refusals.inc({ service, reason: fact.refusal.name });
        return this.#handoffs.inc({ service, source, result: "failed" });
    }
  }

  /** Creates a service's series with value 0. `increase()` only sees the step from 0 to 1 if the 0 was scraped. */
  #initServiceSeries(service: string): void {
    if (this.#knownServices.has(service)) return;
    this.#knownServices.add(service);
    for (const source of SOURCES) {
      for (const result of ["live", "failed"]) this.#handoffs.inc({ service, source, result }, 0);
      for (const answer of ["accepted", "coalesced", "dropped"]) this.#triggers.inc({ service, source, answer }, 0);
    }
    for (const reason of CUT_REASONS) {
      for (const counter of [this.#cutConnections, this.#uncountedCuts]) counter.inc({ service, reason }, 0);
    }
    for (const outcome of ["passed", "failed", "unknown"]) this.#probations.inc({ service, outcome }, 0);
    for (const result of ["clean", "cleared", "failed"]) this.#repairs.inc({ service, result }, 0);
    for (const answer of ["exit", "restart", "revival", "budget_used_up", "rollback", "failover"]) {
      this.#deaths.inc({ service, answer }, 0);
    }
    for (const counter of [this.#spawns, this.#markers, this.#hung, this.#droppedPackets]) {
      counter.inc({ service }, 0);
    }
    for (const each of [this.#live, this.#preflight, this.#handoff, this.#drain, this.#gap]) each.zero({ service });
  }

  #registerBuildInfo(): void {
    new client.Gauge({
      name: "epochd_build_info",
      help: "Always 1; the labels give the versions of epochd and its runtime",
      labelNames: ["version", "runtime"],
      registers: [this.registry],
    }).set({ version, runtime }, 1);
  }

  #createCounter(name: string, help: string, labelNames: string[]) {
    return new client.Counter({ name, help, labelNames, registers: [this.registry] });
  }

  #createHistogram(name: string, help: string, buckets: number[]) {
    return new client.Histogram({ name, help, labelNames: ["service"], buckets, registers: [this.registry] });
  }
}

/** Returns the `how` label for an exit. `clean` is exit code 0, which follows both a hot restart and SIGTERM. */
function exitCauseLabel({ exit }: Extract<Fact, { kind: "epoch_exited" }>): string {
  if (exit.signal !== undefined) return exit.signal;
  return exit.code === 0 ? "clean" : "failed";
}
