/**
 * Registers property tests with fast-check.
 *
 * EPOCHD_PROPERTY_RUNS multiplies the number of runs. To replay a failure, set EPOCHD_PROPERTY_SEED and
 * EPOCHD_PROPERTY_PATH to the values that it printed.
 *
 * @module
 */

import fc from "fast-check";

const factor = Number(Deno.env.get("EPOCHD_PROPERTY_RUNS") ?? "1");
/** Normal runs use a fixed seed, so that a failure points to the current change. Longer runs use a random seed. */
const seed = Deno.env.get("EPOCHD_PROPERTY_SEED") ?? (factor <= 1 ? "1" : undefined);
const path = Deno.env.get("EPOCHD_PROPERTY_PATH");

export interface Options {
  readonly runs: number;
}

/** Returns the fast-check parameters for `runs` cases, adjusted by the EPOCHD_PROPERTY_* environment variables. */
export function fastCheckParameters(runs: number) {
  return {
    numRuns: Math.max(1, Math.round(runs * factor)),
    // Fail a property if `fc.pre` discards more than two thirds of its cases. Its generator needs improving then.
    maxSkipsPerRun: 2,
    seed: seed === undefined ? undefined : Number(seed),
    path,
  };
}

/** Registers a property test. `holds` must throw if the property is violated for the generated value. */
export function property<T>(name: string, arbitrary: fc.Arbitrary<T>, { runs }: Options, holds: (value: T) => void) {
  Deno.test(name, () => {
    fc.assert(fc.property(arbitrary, holds), fastCheckParameters(runs));
  });
}
