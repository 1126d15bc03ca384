import assert from "node:assert/strict";
import { findClosestMatch } from "../../../lib/base/closest_match.ts";

const known = ["drain_time", "debounce", "base_id", "poll", "jitter"];

Deno.test("nearest finds one letter missing, added, replaced or swapped", () => {
  assert.equal(findClosestMatch("drain_tim", known), "drain_time");
  assert.equal(findClosestMatch("debouncee", known), "debounce");
  assert.equal(findClosestMatch("base-id", known), "base_id");
  assert.equal(findClosestMatch("opll", known), "poll");
  assert.equal(findClosestMatch("JITTER", known), "jitter");
});

Deno.test("nearest says nothing about words that are far from all", () => {
  assert.equal(findClosestMatch("retry_limit", known), undefined);
  assert.equal(findClosestMatch("x", known), undefined);
  assert.equal(findClosestMatch("", known), undefined);
});
