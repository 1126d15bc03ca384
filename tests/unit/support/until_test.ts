import assert from "node:assert/strict";
import { until, within } from "../../support/until.ts";

Deno.test("until returns the first truthy value", async () => {
  let polls = 0;
  assert.equal(await until("the third poll", () => ++polls >= 3 && `poll ${polls}`, { everyMs: 1 }), "poll 3");
});

Deno.test("until's timeout error names the condition and the last value", async () => {
  await assert.rejects(
    until("pigs fly", () => ({ pigs: "grounded" }).pigs === "flying", { timeoutMs: 30, everyMs: 5 }),
    /timed out after 30 ms waiting until pigs fly; last seen: false/,
  );
});

Deno.test("until treats an exception as a reason to retry", async () => {
  let polls = 0;
  const failTwice = () => {
    if (++polls < 3) throw new Error("refused");
    return true;
  };
  assert.equal(await until("the server responds", failTwice, { everyMs: 1 }), true);
  const alwaysFail = () => {
    throw new Error("refused");
  };
  await assert.rejects(until("the server responds", alwaysFail, { timeoutMs: 20 }), /last seen: Error: refused/);
});

Deno.test("until times out even if a poll never returns", async () => {
  await assert.rejects(
    until("an answer", () => new Promise(() => {}), { timeoutMs: 20 }),
    /ms waiting until an answer/,
  );
});

Deno.test("within returns a promise's value or rejects after the timeout", async () => {
  assert.equal(await within("it", Promise.resolve(7), 1_000), 7);
  await assert.rejects(within("the end of time", new Promise(() => {}), 10), /ms waiting for the end of time/);
});
