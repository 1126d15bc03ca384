/** What the first epoch of a node gets: what is admitted before what is configured, and never nothing. */
import assert from "node:assert/strict";
import { chooseFirstBootstrap } from "../../../lib/core/gate/first_start.ts";

const text = (choices: Omit<Parameters<typeof chooseFirstBootstrap>[0], "starts">, starts: number) => {
  const { from, givenUp } = chooseFirstBootstrap({ ...choices, starts });
  return givenUp === undefined ? from : `${from}, ${givenUp} failed`;
};
const turns = (choices: Parameters<typeof text>[0], count: number) =>
  Array.from({ length: count }, (_, starts) => text(choices, starts));

Deno.test("what has proved itself here comes first, then what the fleet had, then what is configured, then all again", () => {
  assert.deepEqual(turns({ own: "a", fleet: "b" }, 7), [
    "own",
    "own",
    "fleet, a failed",
    "fleet",
    "configured, b failed",
    "own",
    "own",
  ]);
  assert.deepEqual(turns({ own: "a", fleet: "a" }, 3), ["own", "own", "configured, a failed"]);
  assert.deepEqual(turns({ fleet: "b" }, 3), ["fleet", "fleet", "configured, b failed"]);
  assert.deepEqual(turns({}, 2), ["configured", "configured"]);
});
