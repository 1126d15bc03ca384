/**
 * Seeded random traffic for the simulation of the error check.
 *
 * @module
 */
import { createHash } from "node:crypto";

/** Returns a uniform random number, at least 0 and below 1. */
export type Random = () => number;

/** Returns a Lehmer generator (MINSTD) whose state is derived from `seed`. */
export function createRandom(seed: string): Random {
  const modulus = 2 ** 31 - 1;
  let state = createHash("sha256").update(seed).digest().readUInt32BE() % (modulus - 1) + 1;
  return () => (state = state * 48_271 % modulus) / modulus;
}

/** Draws from a Poisson distribution, or from its normal approximation if the mean is large. */
export function drawPoisson(random: Random, mean: number): number {
  if (mean > 50) {
    const normal = Math.sqrt(-2 * Math.log(random())) * Math.cos(2 * Math.PI * random());
    return Math.max(0, Math.round(mean + normal * Math.sqrt(mean)));
  }
  let count = 0;
  for (let left = mean + Math.log(random()); left > 0; count++) left += Math.log(random());
  return count;
}

/** Something that is on and off in turn, such as a burst of requests or an outage. */
export class OnOffProcess {
  #isOn = false;
  #switchAtMs: number;

  /** The off periods are exponentially distributed, and on average so long that it is on for `onShare` of the time. */
  constructor(
    private readonly random: Random,
    private readonly onShare: number,
    private readonly onMs: { readonly min: number; readonly max: number },
  ) {
    this.#switchAtMs = this.#drawOffMs();
  }

  /** Returns whether it is on at this time, and until when. The time must not decrease from call to call. */
  at(nowMs: number): { readonly isOn: boolean; readonly untilMs: number } {
    const { min, max } = this.onMs;
    while (this.#switchAtMs <= nowMs) {
      this.#isOn = !this.#isOn;
      this.#switchAtMs += this.#isOn ? min + this.random() * (max - min) : this.#drawOffMs();
    }
    return { isOn: this.#isOn, untilMs: this.#switchAtMs };
  }

  #drawOffMs(): number {
    return -Math.log(this.random()) * (this.onMs.min + this.onMs.max) / 2 * (1 - this.onShare) / this.onShare;
  }
}

/** The traffic of one listener, and the errors that no change has caused. */
export interface Load {
  readonly requestsPerSecond: number;
  /** The share of requests that fail. */
  readonly errors: number;
  /** 90 % of the requests arrive in 20 % of the time, in bursts of 0.1 to 4 s. */
  readonly isBursty?: boolean;
  /** A quarter of the errors come from outages of 10 to 250 ms, in which every request fails. */
  readonly hasCorrelatedErrors?: boolean;
}

/** A period in which a further share of the requests fails. */
export interface Fault {
  readonly startMs: number;
  readonly endMs: number;
  readonly errors: number;
  /** The rate of additional requests in this period, all of which fail. */
  readonly scansPerSecond?: number;
}

/** Returns a function that draws the requests between two times. The periods must follow one another. */
export function createListener(
  random: Random,
  { requestsPerSecond, errors, isBursty, hasCorrelatedErrors }: Load,
  fault: Fault | undefined,
): (startMs: number, endMs: number) => { readonly total: number; readonly failed: number } {
  const outageShare = hasCorrelatedErrors ? errors / 4 : 0;
  const bursts = new OnOffProcess(random, isBursty ? 0.2 : 0, { min: 100, max: 4_000 });
  const outages = new OnOffProcess(random, outageShare, { min: 10, max: 250 });
  const faultEdges = fault === undefined ? [] : [fault.startMs, fault.endMs];
  return (startMs, endMs) => {
    let [meanSuccesses, meanFailures] = [0, 0];
    for (let nowMs = startMs; nowMs < endMs;) {
      const [burst, outage] = [bursts.at(nowMs), outages.at(nowMs)];
      const untilMs = Math.min(endMs, burst.untilMs, outage.untilMs, faultEdges.find((ms) => ms > nowMs) ?? endMs);
      const requests = requestsPerSecond * (untilMs - nowMs) / 1_000 * (!isBursty ? 1 : burst.isOn ? 4.5 : 0.125);
      const active = fault !== undefined && nowMs >= fault.startMs && nowMs < fault.endMs ? fault : undefined;
      const { errors: added = 0, scansPerSecond = 0 } = active ?? {};
      const share = outage.isOn ? 1 : Math.min(1, (errors - outageShare) / (1 - outageShare) + added);
      meanFailures += requests * share + scansPerSecond * (untilMs - nowMs) / 1_000;
      meanSuccesses += requests * (1 - share);
      nowMs = untilMs;
    }
    const failed = drawPoisson(random, meanFailures);
    return { total: failed + drawPoisson(random, meanSuccesses), failed };
  };
}
