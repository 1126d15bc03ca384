import assert from "node:assert/strict";
import { findClosestMatch } from "../../../lib/base/closest_match.ts";

const known = ["drain_time", "debounce", "base_id", "poll", "jitter"];

Deno.test("a spelling suggestion is found for one missing, added, replaced or swapped letter", () => {
  assert.equal(findClosestMatch("drain_tim", known), "drain_time");
  assert.equal(findClosestMatch("debouncee", known), "debounce");
  assert.equal(findClosestMatch("base-id", known), "base_id");
  assert.equal(findClosestMatch("opll", known), "poll");
  assert.equal(findClosestMatch("JITTER", known), "jitter");
});

Deno.test("no spelling suggestion is made if no known word is close", () => {
  assert.equal(findClosestMatch("retry_limit", known), undefined);
  assert.equal(findClosestMatch("x", known), undefined);
  assert.equal(findClosestMatch("", known), undefined);
});
