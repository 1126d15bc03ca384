/**
 * Replays a transcript: feeds its input lines to the core and regenerates its output lines.
 *
 * @module
 */

import type { EventData, TimerName } from "../../lib/core/model/event.ts";
import { initialState, type State } from "../../lib/core/model/state.ts";
import { watchedEpoch } from "../../lib/core/envoys/running.ts";
import { transition } from "../../lib/core/transition.ts";
import { parseEvent } from "./script.ts";
import { DEFAULTS, withSettingAssignments } from "./settings.ts";
import { formatEffect, formatFact, formatState, isProbationEffect } from "./format.ts";
import { type Requests, trafficOf } from "./traffic.ts";
import { type Inputs, isSamePlan } from "../../lib/core/model/inputs.ts";

/**
 * The transcript lines that the `serve` shorthand expands to, from startup until Envoy is LIVE. The numbers are
 * operation ids: 1 is the preflight and 2 is the Envoy process of epoch 0.
 */
const SERVE = [
  "start",
  "+5 passed 1 b0",
  "spawned 2",
  "+200 identity 2 0 LIVE",
  "marker ok",
  "udp_listeners no",
];

/**
 * The transcript lines that the `handoff` shorthand expands to, from SIGHUP until the commit. The
 * placeholders `FROM` and `NEXT` are the ids of the old and new Envoy processes, and `EPOCH` is the new restart epoch.
 */
const HANDOFF = [
  "hup",
  "+5 passed NEXT b0 cached",
  "+2 inventory FROM 1 2",
  "spawned NEXT",
  "+200 identity NEXT EPOCH LIVE",
  "checked NEXT complete",
  "poll busy",
  "+3 inventory NEXT 1 2",
];

/** The transcript lines that the `commit` shorthand expands to. `PLAN` is what the preflight has found. */
const COMMIT = [
  "+150 passed NEXT PLAN",
  "+2 inventory FROM 1 2",
  "spawned NEXT",
  "+200 identity NEXT EPOCH LIVE",
  "checked NEXT complete",
];

/** The `traffic` shorthand sends 200 requests a second, and samples them as often as the core does. */
const SAMPLE = { intervalMs: 250, requests: 50 };

/**
 * Replays a transcript and returns it with fresh output. Lines that start with `> ` are inputs, lines that start with
 * `#` are comments, and all others are the output of the preceding input. The inputs are:
 *
 *     settings NAME=VALUE...     initial settings, or a change to the settings of a running epochd
 *     serve                      shorthand for the first start; prints only the resulting state
 *     handoff FROM NEXT EPOCH    shorthand for a handoff up to the commit; prints only the resulting state
 *     commit FROM NEXT EPOCH PLAN   shorthand for a handoff from its preflight to the commit; prints the commit
 *     traffic ATTEMPT MS PERCENT    shorthand for MS of requests, of which PERCENT fail; stops at the first fact
 *     [+MS] fire TIMER           advances the clock to the timer's due time and fires it
 *     finish probation           shorthand for `fire probation` and, if that waits for one, a sample without new requests
 *     poll OBSERVED...           shorthand for `fire drain_poll` and `polled`; prints only the output of the latter
 *     [+MS] EVENT                an event, MS milliseconds later (see script.ts for the syntax)
 *     50 times EVENT             repeats an event; prints only the last output
 *
 * The probation timer and the effects that keep the last good plan are printed only if the transcript's comments or
 * inputs mention a probation or a rollback.
 */
export function replayTranscript(text: string): string {
  const lines = text.split("\n").filter((line) => line === "" || line.startsWith("#") || line.startsWith("> "));
  const player = new Player(lines.some((line) => /probation|roll(ed|s)?[ _]?back/i.test(line)));
  const out = lines.flatMap((line) => line.startsWith("> ") ? [line, ...player.playInputLine(line.slice(2))] : [line]);
  return `${out.join("\n").replace(/\n{3,}/g, "\n\n").trimEnd()}\n`;
}

class Player {
  #state: State = initialState;
  #settings = DEFAULTS;
  #nowMs = 10_000;
  readonly #timers = new Map<TimerName, number>();
  readonly #requests = new Map<string, Requests>();
  readonly #preflights = new Map<number, Inputs>();
  readonly #showsProbation: boolean;
  #savedOverrides = "{}";

  constructor(showsProbation: boolean) {
    this.#showsProbation = showsProbation;
  }

  playInputLine(line: string): string[] {
    const repeated = /^(\d+) times (.*)$/.exec(line);
    if (repeated !== null) {
      return Array.from({ length: Number(repeated[1]) }, () => this.#runLine(repeated[2] ?? "")).at(-1) ?? [];
    }
    const [word, ...args] = line.split(" ");
    if (word === "settings") {
      this.#settings = withSettingAssignments(args, this.#settings);
      return this.#state === initialState ? [] : this.#processEvent({ kind: "settings" });
    }
    if (word === "serve") return this.#runShorthand(SERVE);
    if (line === "finish probation") return this.#finishProbation();
    if (word === "traffic") return this.#sendTraffic(args[0] ?? "", Number(args[1]), Number(args[2]));
    const [from = "", next = "", epoch = "", plan = ""] = args;
    const fill = (one: string) =>
      one.replace("FROM", from).replace("NEXT", next).replace("EPOCH", epoch).replace("PLAN", plan);
    if (word === "handoff") return this.#runShorthand(HANDOFF.map(fill));
    if (word === "commit") return COMMIT.map((one) => this.#runLine(fill(one))).at(-1) ?? [];
    return this.#runLine(line);
  }

  #runShorthand(lines: readonly string[]): string[] {
    for (const line of lines) this.#runLine(line);
    return [this.#formatState()];
  }

  #finishProbation(): string[] {
    const output = this.#fireTimer("probation");
    const step = this.#state.probation?.step;
    if (step?.kind !== "running") return output;
    const { attempt } = watchedEpoch(this.#state)!;
    const traffic = step.errors?.last?.traffic ?? trafficOf({ total: 0, failed: 0 });
    return this.#processEvent({ kind: "traffic", attempt, sentAtMs: this.#nowMs, traffic });
  }

  #sendTraffic(attempt: string, forMs: number, failedPercent: number): string[] {
    for (let sentMs = SAMPLE.intervalMs; sentMs <= forMs; sentMs += SAMPLE.intervalMs) {
      const before = this.#requests.get(attempt) ?? { total: 0, failed: 0 };
      const total = before.total + SAMPLE.requests;
      const failed = before.failed + SAMPLE.requests * failedPercent / 100;
      this.#requests.set(attempt, { total, failed });
      const output = this.#runLine(`+${SAMPLE.intervalMs} sample ${attempt} ${total} ${Math.floor(failed)}`);
      if (output.some((line) => line.startsWith("  say "))) return [`  after ${sentMs} ms:`, ...output];
    }
    return [this.#formatState()];
  }

  #formatState(): string {
    const timers = [...this.#timers.keys()].filter((name) => this.#showsProbation || name !== "probation");
    return `  ${formatState(this.#state, this.#settings, this.#nowMs, timers)}`;
  }

  #runLine(line: string): string[] {
    const timed = /^\+(\d+) (.*)$/.exec(line);
    this.#nowMs += Number(timed?.[1] ?? 0);
    const words = timed?.[2] ?? line;
    if (words.startsWith("fire ")) return this.#fireTimer(words.slice(5) as TimerName);
    if (/^poll\b/.test(words)) {
      this.#fireTimer("drain_poll");
      return this.#runLine(words.replace("poll", "polled"));
    }
    // The runtime reads both files before the start.
    for (const [subject, digest] of words === "start" ? [["bootstrap", "b0"], ["binary", "x0"]] as const : []) {
      if (this.#state.observed[subject] === undefined) this.#runLine(`content ${subject} ${digest}`);
    }
    const event = parseEvent(words, this.#nowMs, this.#state);
    if (event.kind === "preflight_passed" && event.unavailable === undefined) {
      const requested = this.#preflights.get(event.attempt);
      if (requested !== undefined && !isSamePlan({ ...event.plan, flags: requested.flags }, requested)) {
        throw new Error(`${line}: the preflight is of ${requested.bootstrap}+${requested.binary}`);
      }
      return this.#processEvent({ ...event, plan: { ...event.plan, flags: (requested ?? event.plan).flags } });
    }
    return this.#processEvent(event);
  }

  #fireTimer(name: TimerName): string[] {
    const dueAtMs = this.#timers.get(name);
    if (dueAtMs === undefined) throw new Error(`timer ${name} is not running`);
    if (dueAtMs < this.#nowMs) throw new Error(`timer ${name} was due ${this.#nowMs - dueAtMs} ms ago`);
    this.#nowMs = dueAtMs;
    this.#timers.delete(name);
    return this.#processEvent({ kind: "timer", name });
  }

  #processEvent(event: EventData): string[] {
    const { state, effects, facts } = transition(this.#state, { ...event, atMs: this.#nowMs }, this.#settings);
    this.#state = state;
    for (const effect of effects) {
      if (effect.kind === "set_timer") this.#timers.set(effect.name, this.#nowMs + effect.afterMs);
      if (effect.kind === "preflight") this.#preflights.set(effect.attempt, effect.plan);
      if (effect.kind === "clear_timer") this.#timers.delete(effect.name);
    }
    if (state.phase.kind === "ended") this.#timers.clear();
    const shown = effects.filter((effect) => {
      if (effect.kind !== "save_overrides") return this.#showsProbation || !isProbationEffect(effect);
      // Every commit saves them, so only a change is printed.
      return this.#savedOverrides !== (this.#savedOverrides = JSON.stringify(effect.overrides));
    });
    return [
      ...facts.map((fact) => `  say ${formatFact(fact)}`),
      ...shown.map(formatEffect).filter((text) => text !== undefined).map((text) => `  do  ${text}`),
      this.#formatState(),
    ];
  }
}
