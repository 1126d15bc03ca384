/**
 * Defines and runs fault scenarios, for both the test suites and the `deno task faults` report.
 *
 * @module
 */

import { ScenarioContext } from "./context.ts";

export type Failure = "refused" | "reset" | "closed_early" | "timeout" | "bad_status" | "broken_stream";

export interface Scenario {
  /** Used as the test name and as the row title in the fault report. */
  readonly name: string;
  /** Kinds of request failure that the fault makes unavoidable. By default, any failed request fails the scenario. */
  readonly mayFail?: readonly Failure[];
  /**
   * How often the scenario kills an Envoy that accepts connections. Each time, each client may lose the one request that
   * it has in flight. No connection may be refused.
   */
  readonly crashes?: number;
  /** Why this machine or user cannot run the scenario. It is then reported as skipped. */
  readonly skipReason?: string;
  /**
   * Injects the fault, asserts the result and returns a short outcome for the report. Everything that it starts must be
   * registered with the context, which cleans it up.
   */
  readonly run: (context: ScenarioContext) => Promise<string>;
}

export interface ScenarioResult {
  readonly name: string;
  readonly requests: number;
  readonly failed: number;
  readonly streamsBroken: number;
  readonly outcome: string;
  readonly durationMs: number;
  /** The errors and epochd's log if the scenario failed, otherwise undefined. */
  readonly error: string | undefined;
}

/**
 * Loose upper limit for recovery times in assertions. It only proves that epochd did not wait for a timeout, because a
 * busy machine distorts exact timings. `make faults` reports the measured values.
 */
export const MAX_RECOVERY_MS = 10_000;

export const NO_EPOCH_SERVES: readonly Failure[] = ["refused", "reset", "closed_early", "broken_stream"];

/** The failures of a request that is in flight when its Envoy dies. */
const CUT: readonly string[] = ["reset", "closed_early"];
/** epochd closes the kept sockets after about five seconds. An overloaded machine can take that long to start Envoy. */
const MIN_HOLD_MS = 4_000;

/** Runs a scenario and checks its traffic. Never rejects: a failure is returned in the result's `error`. */
export async function runScenario(scenario: Scenario): Promise<ScenarioResult> {
  const { name, mayFail = [], crashes = 0 } = scenario;
  const startMs = performance.now();
  const context = new ScenarioContext();
  const errors: string[] = [];
  const recordError = (error: unknown) =>
    void errors.push(error instanceof Error ? error.stack ?? error.message : `${error}`);
  let outcome = "FAILED";
  try {
    outcome = await scenario.run(context);
  } catch (error) {
    recordError(error);
  }
  const traffic = await context.stopTraffic();
  const allowed: string[] = [...mayFail];
  const cutRequests = CUT.reduce((sum, kind) => sum + (traffic.failuresByKind[kind] ?? 0), 0);
  if (cutRequests <= crashes * context.clients) allowed.push(...CUT);
  if (crashes > 0 && context.getLongestGapMs() > MIN_HOLD_MS) allowed.push(...CUT, "refused");
  for (const [kind, count] of Object.entries(traffic.failuresByKind)) {
    if (allowed.includes(kind)) continue;
    errors.push(`${count} unexpected failures of kind ${kind}: ${JSON.stringify(traffic.failures.slice(0, 5))}`);
  }
  try {
    await context[Symbol.asyncDispose]();
  } catch (error) {
    recordError(error);
  }
  const { requests, failed, streamsBroken } = traffic;
  return {
    name,
    requests,
    failed,
    streamsBroken,
    outcome: errors.length === 0 ? outcome : "FAILED",
    durationMs: Math.round(performance.now() - startMs),
    error: errors.length === 0 ? undefined : [...errors, context.formatEpochdLogTails()].join("\n"),
  };
}

/** Registers each scenario as a Deno test. */
export function registerScenarios(scenarios: readonly Scenario[]): void {
  for (const scenario of scenarios) {
    const { name, skipReason } = scenario;
    Deno.test(
      skipReason === undefined ? name : `${name} (${skipReason})`,
      { ignore: skipReason !== undefined },
      async () => {
        const { error } = await runScenario(scenario);
        if (error !== undefined) throw new Error(error);
      },
    );
  }
}
