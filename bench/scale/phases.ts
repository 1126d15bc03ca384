/**
 * Breaks the duration of a handoff down into phases, and compares it with an unsupervised Envoy.
 *
 * @module
 */
import { writeBootstrap } from "../../tests/support/envoy/bootstrap.ts";
import { freePorts } from "../../tests/support/ports.ts";
import { tempDir } from "../../tests/support/tempdir.ts";
import { bareEnvoy } from "../handoffs.ts";
import { startCompiled } from "../compiled.ts";
import { atMost, type Figure } from "../support/report.ts";
import { median, round } from "../support/sample.ts";
import { envoyWords, PHASES, type Phases, phasesOf } from "./seen.ts";

const ROUNDS = 8;
const OWN_MS = 20;

export async function phaseFigures(tell: (text: string) => void): Promise<Figure[]> {
  await using directory = tempDir();
  const [listenPort, adminPort] = freePorts(2) as [number, number];
  const options = { listenPort, adminPort };
  const bootstrapPath = writeBootstrap(directory.at("envoy.yaml"), options);
  await using bare = await bareEnvoy();
  await using epochd = startCompiled(directory, bootstrapPath);
  await epochd.waitForEvent("watch_changed", ({ subject }) => subject === "binary");
  const seen = {
    SIGHUP: [] as Phases[],
    edit: [] as Phases[],
    bare: [] as { exec: number; rest: number; ms: number }[],
  };
  for (let number = 1; number <= 2 * ROUNDS; number++) {
    const trigger = number % 2 === 1 ? "SIGHUP" : "edit";
    tell(`phases, handoff ${number} of ${2 * ROUNDS}`);
    if (trigger === "SIGHUP") {
      const beganMs = Date.now();
      const ms = await bare.next();
      const { firstAtMs, loopAtMs } = envoyWords(bare.log().split("\n"));
      seen.bare.push({ exec: firstAtMs - beganMs, rest: loopAtMs - firstAtMs, ms });
    }
    const text = trigger === "edit" ? { ...options, generation: String(number) } : undefined;
    const triggeredMs = Date.now();
    if (text === undefined) epochd.signal("SIGHUP");
    else writeBootstrap(bootstrapPath, text);
    await epochd.waitForEvent("handoff_done", ({ handoff }) => handoff === number);
    const phases = phasesOf(epochd, number, triggeredMs);
    if (phases !== undefined) seen[trigger].push(phases);
  }
  const row = (name: "SIGHUP" | "edit") => [
    name,
    ...PHASES.map((phase) => round(median(seen[name].map((phases) => phases[phase])))),
  ];
  const bareOf = (name: "exec" | "rest" | "ms") => round(median(seen.bare.map((one) => one[name])));
  const own = seen.SIGHUP.map(({ turn, preflight, fork }) => turn + preflight + fork);
  return [
    atMost({
      name: "phases of a handoff, compiled",
      how:
        "time from SIGHUP to the fork, which is epochd's own overhead; from the timestamps in the epochd and Envoy logs, " +
        `medians of ${ROUNDS} runs. The bare Envoy's cold start took ${round(bare.coldStartMs)} ms`,
      unit: "ms",
      value: median(own),
      bound: `<= ${OWN_MS} ms`,
      table: [
        ["trigger, ms", "queued", "preflight", "fork", "exec", "initialising", "LIVE", "drain", "end"],
        row("SIGHUP"),
        row("edit"),
        ["a bare Envoy", "", "", "", bareOf("exec"), bareOf("rest"), `${bareOf("ms")} in total`, "", ""],
      ],
    }, OWN_MS),
  ];
}
