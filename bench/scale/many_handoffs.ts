/**
 * Measures whether epochd's memory grows with the number of handoffs. `HANDOFFS=5000 make bench ARGS=memory` runs longer.
 *
 * @module
 */
import { writeBootstrap } from "../../tests/support/envoy/bootstrap.ts";
import { envoyPath } from "../../tests/support/envoy/envoys.ts";
import { type Program, startEpochd } from "../../tests/support/epochd.ts";
import { freePort } from "../../tests/support/ports.ts";
import { tempDir } from "../../tests/support/tempdir.ts";
import { type Figure, figureWithLimit } from "../support/report.ts";
import { median, round } from "../support/sample.ts";
import { readResourceUsage } from "./measurements.ts";

const HANDOFFS = Number(Deno.env.get("HANDOFFS")) || 1_000;
const PARTS = 10;
const MAX_GROWTH = 1.1;

export async function benchmarkMemoryOverManyHandoffs(
  progress: (text: string) => void,
  program: Program = "dist",
): Promise<Figure[]> {
  await using directory = tempDir();
  const bootstrapPath = writeBootstrap(directory.at("envoy.yaml"), { listenPort: freePort(), adminPort: freePort() });
  const extraArguments = ["--max-draining-epochs", "16"];
  await using epochd = startEpochd({ envoyPath: envoyPath(), bootstrapPath, directory, program, extraArguments });
  await epochd.waitForEvent("epoch_live");
  const mediansMb: number[] = [];
  const perPart = Math.ceil(HANDOFFS / PARTS);
  while (mediansMb.length < PARTS) {
    progress(`memory, handoff ${mediansMb.length * perPart} of ${HANDOFFS}`);
    const samplesMb: number[] = [];
    while (samplesMb.length < perPart) {
      const since = epochd.log.nextEventIndex();
      epochd.signal("SIGHUP");
      await epochd.waitForEvent("handoff_live", undefined, { since });
      samplesMb.push(readResourceUsage(epochd.pid).rssAnonMb);
    }
    mediansMb.push(median(samplesMb));
  }
  return [figureWithLimit({
    name: `growth of RssAnon in the second half of ${HANDOFFS} handoffs, compiled`,
    how: "SIGHUPs back to back; the median of the last tenth compared with that of the fifth",
    unit: "x",
    value: mediansMb.at(-1)! / mediansMb[PARTS / 2 - 1]!,
    bound: `not growing: <= ${MAX_GROWTH} x`,
    table: [["handoffs", "RssAnon"], ...mediansMb.map((mb, at) => [(at + 1) * perPart, `${round(mb)} MB`])],
  }, MAX_GROWTH)];
}
