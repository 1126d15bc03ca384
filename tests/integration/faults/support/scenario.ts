// Owns: the shape of a fault scenario, how one is performed, and the row that comes of it. Must not: know any fault.
// A test asserts on the row, the bench prints it: nothing is written twice.

import { Stage } from "./stage.ts";

export type Failure = "refused" | "reset" | "closed_early" | "timeout" | "bad_status" | "broken_stream";

export interface Scenario {
  /** Subject and criterion: the test's name and the case's. */
  readonly name: string;
  /** Failures that the fault itself makes unavoidable (no epoch is left to serve). Default: none may fail. */
  readonly mayFail?: readonly Failure[];
  /** Why this machine or user cannot run the scenario. It is then reported as skipped. */
  readonly skipReason?: string | undefined;
  /** Acts and asserts, and tells in a few words what came of it. What it starts goes through the stage. */
  readonly run: (stage: Stage) => Promise<string>;
}

export interface Row {
  readonly name: string;
  readonly requests: number;
  readonly failed: number;
  readonly streamsBroken: number;
  readonly outcome: string;
  readonly durationMs: number;
  /** What was not as it must be, with the logs. */
  readonly error: string | undefined;
}

/** What takes less did not wait for a timeout. How long it takes is a figure, which a busy machine may spoil: see `make faults`. */
export const NO_TIMEOUT_MS = 10_000;

export const NO_EPOCH_SERVES: readonly Failure[] = ["refused", "reset", "closed_early", "broken_stream"];

/** Never rejects: a scenario that fails is a row with an error. */
export async function perform(scenario: Scenario): Promise<Row> {
  const { name, mayFail = [] } = scenario;
  const startMs = performance.now();
  const stage = new Stage();
  const errors: string[] = [];
  const note = (error: unknown) => void errors.push(error instanceof Error ? error.stack ?? error.message : `${error}`);
  let outcome = "FAILED";
  try {
    outcome = await scenario.run(stage);
  } catch (error) {
    note(error);
  }
  const traffic = await stage.stopTraffic();
  for (const [kind, count] of Object.entries(traffic.failuresByKind)) {
    if ((mayFail as readonly string[]).includes(kind)) continue;
    errors.push(`${count} x ${kind}, none may be: ${JSON.stringify(traffic.failures.slice(0, 5))}`);
  }
  try {
    await stage[Symbol.asyncDispose]();
  } catch (error) {
    note(error);
  }
  const { requests, failed, streamsBroken } = traffic;
  return {
    name,
    requests,
    failed,
    streamsBroken,
    outcome: errors.length === 0 ? outcome : "FAILED",
    durationMs: Math.round(performance.now() - startMs),
    error: errors.length === 0 ? undefined : [...errors, stage.logs()].join("\n"),
  };
}

/** One test for each scenario. */
export function register(scenarios: readonly Scenario[]): void {
  for (const scenario of scenarios) {
    const { name, skipReason } = scenario;
    Deno.test(
      skipReason === undefined ? name : `${name} (${skipReason})`,
      { ignore: skipReason !== undefined },
      async () => {
        const { error } = await perform(scenario);
        if (error !== undefined) throw new Error(error);
      },
    );
  }
}
