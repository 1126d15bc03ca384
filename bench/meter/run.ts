import { compile } from "../../tools/compile.ts";
import { unavailableProtocols } from "./client_pool.ts";
import type { MeterReport, ScenarioReport } from "./results/meter_report.ts";
import { DEFAULTS, type MeterOptions } from "./options.ts";
import { PROTOCOLS } from "./protocols.ts";
import {
  clientSessionLengthMs,
  runRestartScenario,
  runRollingUpdateScenario,
  runStopScenario,
  runUpgradeScenario,
  type ScenarioOptions,
} from "./scenarios.ts";
import { epochdUnderTest, otherSupervisorUnderTest } from "./supervisors.ts";

/**
 * Runs the selected scenarios in sequence, for epochd and for the `--peer` supervisor if there is one. Aborting `over`
 * stops all processes and rejects the promise with the abort reason.
 */
export async function runDropMeterScenarios(
  options: Partial<MeterOptions>,
  progress: (text: string) => void,
  over: AbortSignal = new AbortController().signal,
): Promise<MeterReport> {
  const resolved = { ...DEFAULTS, ...options };
  const { scenarios, envoy, peer, peerOnly, handoffs, rolls, requestsPerSecond, program } = resolved;
  const { drainTimeMs, parentShutdownTimeMs, usesDefaultTimes } = resolved;
  if (program === "dist" && !peerOnly) await compile();
  const bounds = { drainTimeMs, parentShutdownTimeMs, usesDefaultTimes };
  const each: ScenarioOptions = { envoy, handoffs, rolls, bounds, requestsPerSecond, program, over, progress };
  const subjects = [
    ...(peerOnly ? [] : [await epochdUnderTest(program)]),
    ...(peer === undefined ? [] : [otherSupervisorUnderTest(peer)]),
  ];
  const reports: ScenarioReport[] = [];
  for (const scenario of scenarios) {
    for (const subject of subjects) {
      switch (scenario) {
        case "restart":
          reports.push(await runRestartScenario(subject, each));
          break;
        case "upgrade":
          reports.push(await runUpgradeScenario(subject, each));
          break;
        case "roll":
          // Run the rolling pod update scenario only for epochd, because a `--peer` command line does not describe how
          // two instances would coordinate.
          if (subject.key === "epochd") reports.push(await runRollingUpdateScenario(subject, each));
          break;
        case "stop":
          reports.push(await runStopScenario(subject, each));
          break;
      }
    }
  }
  return {
    date: new Date().toISOString().slice(0, 16).replace("T", " ") + " UTC",
    bounds,
    peer,
    requestsPerSecond,
    sessionMs: clientSessionLengthMs(bounds),
    missing: [...unavailableProtocols()].map(([protocol, why]) => ({ title: PROTOCOLS[protocol].title, why })),
    scenarios: reports,
  };
}
