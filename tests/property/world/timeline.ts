/**
 * Prints a counterexample as a readable timeline of events, facts and effects.
 *
 *     deno run tests/property/world/timeline.ts '<scenario as printed by fast-check>' [settleMs]
 *
 * @module
 */

import type { Fact } from "../../../lib/core/model/fact.ts";
import { runScenario, type Scenario } from "./scenario.ts";
import type { SupervisorSimulation } from "./world.ts";

export function formatTimeline(world: SupervisorSimulation): string[] {
  const lines = world.trace.flatMap(({ event, after, effects, facts }) => {
    const factLines = facts.map(formatFact);
    const effectLines = effects.filter(({ kind }) => kind === "signal" || kind === "spawn").map((effect) =>
      JSON.stringify(effect)
    );
    if (factLines.length === 0 && effectLines.length === 0) return [];
    const { phase } = after;
    const where = "step" in phase ? `${phase.kind}/${phase.step.kind}` : phase.kind;
    return [
      `${event.atMs} ${event.kind} -> ${where}`,
      ...[...factLines, ...effectLines].map((line) => `      ${line}`),
    ];
  });
  return [...lines, ...world.violations.map(({ rule, detail, atMs }) => `BROKEN at ${atMs}: ${rule}: ${detail}`)];
}

function formatFact({ kind, ...rest }: Fact): string {
  return `${kind} ${JSON.stringify(rest)}`;
}

if (import.meta.main) {
  const json = (Deno.args[0] ?? "").replaceAll(/__proto__:null,|"\w+":undefined,|,"\w+":undefined(?=})/g, "");
  const scenario: Scenario = JSON.parse(json);
  const text = formatTimeline(runScenario(scenario, Number(Deno.args[1] ?? 60_000))).join("\n");
  Deno.stdout.writeSync(new TextEncoder().encode(`${text}\n`));
}
