/**
 * Tests which bootstrap a node's first epoch uses: an approved one if possible, otherwise the configured one.
 *
 * @module
 */
import assert from "node:assert/strict";
import { chooseFirstBootstrap } from "../../../lib/core/gate/first_start.ts";

const describeChoice = (choices: Omit<Parameters<typeof chooseFirstBootstrap>[0], "starts">, starts: number) => {
  const { from, givenUp } = chooseFirstBootstrap({ ...choices, starts });
  return givenUp === undefined ? from : `${from}, ${givenUp} failed`;
};
const describeSuccessiveStarts = (choices: Parameters<typeof describeChoice>[0], count: number) =>
  Array.from({ length: count }, (_, starts) => describeChoice(choices, starts));

Deno.test("repeated starts cycle through the node's last good bootstrap, the fleet's and the configured one", () => {
  assert.deepEqual(describeSuccessiveStarts({ own: "a", fleet: "b" }, 7), [
    "own",
    "own",
    "fleet, a failed",
    "fleet",
    "configured, b failed",
    "own",
    "own",
  ]);
  assert.deepEqual(describeSuccessiveStarts({ own: "a", fleet: "a" }, 3), ["own", "own", "configured, a failed"]);
  assert.deepEqual(describeSuccessiveStarts({ fleet: "b" }, 3), ["fleet", "fleet", "configured, b failed"]);
  assert.deepEqual(describeSuccessiveStarts({}, 2), ["configured", "configured"]);
});
