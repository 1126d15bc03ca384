// Owns: what an Envoy counts of its traffic, and what that says of a new epoch, as data. Must not: ask for it, or compare.

import type { Plan } from "./epoch.ts";

/** Of `all`, so many went wrong. */
export interface Share {
  readonly all: number;
  readonly bad: number;
}

/** Where an epoch can do worse than its predecessor, the most telling first. */
export const SIGNALS = ["requests", "upstreamRequests", "handshakes", "upstreamConnections"] as const;

/** One of them. */
export type Signal = typeof SIGNALS[number];

/** Of all requests that were answered, those that took `boundMs` or longer are bad. */
export interface SlowRequests extends Share {
  readonly boundMs: number;
}

/** Counted by one Envoy, since its start or within a time. */
export interface Traffic extends Readonly<Record<Signal, Share>> {
  /** Absent where it was not asked for, or says nothing of another epoch. */
  readonly slowRequests?: SlowRequests | undefined;
  /** Listeners that could not be created, since its start. */
  readonly failedListeners: number;
}

/** Within the window of an epoch that is judged. */
export interface JudgedTraffic extends Traffic {
  /** The same, by halves of that time. */
  readonly halves: readonly Traffic[];
}

/** What an Envoy is asked for, beside what costs it least. */
export interface TrafficQuestion {
  /** When it has added its parent's counters last. */
  readonly withFlush?: true;
  /** How many requests took so long. */
  readonly slowRequestMs?: number;
}

/** What its statistics say at one moment. */
export interface TrafficAnswer extends Traffic {
  /** Grows with each flush of statistics, and with that alone; absent where it was not asked for. */
  readonly flush?: number;
}

/** One answer and its time. */
export interface Sample extends TrafficAnswer {
  readonly atMs: number;
  /** No parent drains, whose counters Envoy would add to its own at the next flush. */
  readonly isAlone: boolean;
}

/** Of one epoch, by its attempt; oldest first. */
export interface Samples {
  readonly attempt: number;
  readonly all: readonly Sample[];
}

/** `none`: the traffic does not tell. `why`: one line with the numbers. */
export interface Verdict {
  readonly outcome: "good" | "bad" | "none";
  readonly why: string;
}

/** When a verdict is spoken, and what follows a bad one. */
export interface VerdictTerms {
  /** Counted from LIVE; the predecessor is judged by as long a time before. */
  readonly windowMs: number;
  readonly minRequests: number;
  /** By how much a new epoch's share of failures may exceed its predecessor's: 0.02 are two of a hundred. */
  readonly maxErrorRatio: number;
  /** A request that takes so long is slow; 0: none is. */
  readonly slowRequestMs: number;
  /** The way back does not wait for a predecessor that still drains, and cuts its connections. */
  readonly interruptDrain: boolean;
}

/** One epoch on its way to a verdict, or with one. */
export interface Judgement {
  readonly epoch: number;
  readonly plan: Plan;
  readonly handoff: number;
  readonly requests: readonly string[];
  /** What its predecessor did; undefined where that is not known. */
  readonly before: Traffic | undefined;
  /** What served before it; undefined: the same plan, or one that can't be handed over to. */
  readonly back: Plan | undefined;
  readonly step:
    | { readonly kind: "window"; readonly untilMs: number }
    /** It was bad, and a handoff to `back` follows. */
    | {
      readonly kind: "going_back";
      readonly verdict: Verdict;
      readonly atMs: number;
      readonly tries: number;
      readonly notBeforeMs: number;
    }
    /** `back`: the epoch that has come in its place. `reviewAtMs`: then its traffic tells whether the verdict was just. */
    | {
      readonly kind: "over";
      readonly verdict: Verdict;
      readonly atMs: number;
      readonly back?: number;
      readonly reviewAtMs?: number;
    };
}
