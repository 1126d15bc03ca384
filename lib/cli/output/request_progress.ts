/**
 * Implements `--wait`: shows the progress and the outcome of restart requests.
 *
 * @module
 */

import type { EventStream } from "../../api/client/client.ts";
import { createRestartOutcomeMatcher, type Outcome, type WaitFlagValue } from "../../api/routes/outcome.ts";
import { formatDuration, sanitiseLine } from "../../observe/format.ts";
import { exitCode } from "../exit_code.ts";
import { reportFailure } from "./failure.ts";
import { createEventToProgressStepMapper } from "./handoff_steps.ts";
import { startProgressDisplay } from "./progress.ts";
import { createPainter, type Terminal } from "./terminal.ts";

/** A restart request that the supervisor has accepted. */
export interface AcceptedRequest {
  readonly service: string;
  readonly request: string;
}

export interface WaitOptions {
  readonly socket: string;
  readonly json: boolean;
  readonly events: EventStream;
  /** Whether this is a cold restart, in which the old epoch exits before the new one starts. */
  readonly cold?: boolean;
  /** Additional fields for the JSON output. */
  readonly extraJson?: Readonly<Record<string, unknown>>;
}

/** Prints the progress of the restart requests and then the outcome of each. Resolves to the exit code. */
export async function waitForRestarts(
  accepted: readonly AcceptedRequest[],
  wait: WaitFlagValue,
  options: WaitOptions,
  terminal: Terminal,
): Promise<number> {
  const followed = accepted.map(({ service, request }) => ({
    label: accepted.length === 1 ? "" : `${service}: `,
    outcomeOf: createRestartOutcomeMatcher(service, request, wait),
    phaseOf: createEventToProgressStepMapper(service, request),
  }));
  const outcomes = new Map<typeof followed[number], Outcome>();
  const progress = options.json ? undefined : startProgressDisplay(terminal);
  if (followed.length > 0) {
    for await (const record of options.events.records) {
      for (const one of followed) {
        if (outcomes.has(one)) continue;
        const phase = one.phaseOf(record);
        if (phase !== undefined) progress?.step(`${one.label}${phase.done}`, phase.next && `${one.label}${phase.next}`);
        const outcome = one.outcomeOf(record);
        if (outcome !== undefined) outcomes.set(one, outcome);
      }
      if (outcomes.size === followed.length) break;
    }
  }
  progress?.end();
  const codes = followed.map((one, at) =>
    printRestartOutcome(accepted[at]!, one.label, outcomes.get(one), options, terminal)
  );
  return Math.max(exitCode.ok, ...codes);
}

function printRestartOutcome(
  { service, request }: AcceptedRequest,
  label: string,
  outcome: Outcome | undefined,
  options: WaitOptions,
  terminal: Terminal,
): number {
  const paint = createPainter(terminal.colour);
  if (outcome === undefined) {
    const why = `the supervisor at ${options.socket} exited before request ${request} completed`;
    return reportFailure({ kind: "absent", why }, terminal, options.json);
  }
  if (outcome.kind === "refused") {
    const { name, detail } = outcome.refusal;
    if (options.json) {
      terminal.out(
        `${JSON.stringify({ service, request, ...options.extraJson, outcome: "refused", refusal: name, detail })}\n`,
      );
    }
    terminal.err(`${label}${paint("red", "refused")} (${name}): ${sanitiseLine(detail)}\n`);
    return exitCode.refused;
  }
  const { kind, ...values } = outcome;
  if (options.json) {
    terminal.out(`${JSON.stringify({ service, request, ...options.extraJson, outcome: kind, ...values })}\n`);
  } else if (outcome.kind === "live") {
    const before = `epoch ${outcome.from} ${options.cold === true ? "has already exited" : "is draining"}`;
    const what = `epoch ${outcome.to} is LIVE after ${formatDuration(outcome.tookMs)}, ${before}`;
    terminal.out(`${label}${paint("green", "done")}: ${what}\n`);
  } else if (outcome.kind === "probation") {
    const what = paint(outcome.probation === "passed" ? "green" : "yellow", `probation ${outcome.probation}`);
    terminal.out(`${label}${what}: epoch ${outcome.to} is serving: ${sanitiseLine(outcome.why)}\n`);
  } else if (outcome.kind === "drained") {
    terminal.out(
      `${label}${paint("green", "done")}: epoch ${outcome.to} is serving, epoch ${outcome.from} has exited\n`,
    );
  }
  if ("cuts" in outcome) terminal.err(`${label}${paint("yellow", "warning")}: this restart has cut ${outcome.cuts}\n`);
  return outcome.kind === "probation" && outcome.probation === "unknown" ? exitCode.refused : exitCode.ok;
}
