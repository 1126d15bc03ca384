import assert from "node:assert/strict";
import {
  buildRejectionRecord,
  findInheritedCounts,
  findPeerRejections,
  updateRejections,
} from "../../../lib/core/envoys/rejections.ts";
import type { Rejection, Subscription, XdsType } from "../../../lib/core/model/xds.ts";

/** Builds a subscription from its counters. By default, this epoch has accepted all the updates itself. */
function counted(
  type: XdsType,
  name: string,
  [accepted, rejected, aborted = 0]: readonly [number, number, number?],
  more: Partial<Subscription> = {},
): Subscription {
  const updates = { accepted, rejected, aborted: aborted + 1 };
  return { name, type, resource: name, acceptedAtMs: accepted || undefined, updates, ...more };
}

/** Returns the names of the rejected subscriptions after each poll, joined by commas. */
function followPolls(...polls: readonly (Subscription | readonly Subscription[])[]): readonly string[] {
  let standing: readonly Rejection[] = [];
  return polls.map((poll) => [poll].flat()).map((poll, index, all) => {
    standing = updateRejections(poll, all[index - 1] ?? poll, standing);
    return standing.map(({ subscription }) => subscription).join();
  });
}

const rds = (accepted: number, rejected: number, more?: Partial<Subscription>) =>
  counted("RDS", "r", [accepted, rejected], more);

Deno.test("a rejection stands until the subscription accepts an update or goes away", () => {
  assert.deepEqual(followPolls(rds(1, 0), rds(1, 1), rds(1, 1), rds(2, 1)), ["", "r", "r", ""]);
  assert.deepEqual(followPolls(rds(1, 0), rds(1, 1), []), ["", "r", ""]);
});

Deno.test("a rejection does not count if there is no older version to lose", () => {
  assert.deepEqual(followPolls(rds(0, 0), rds(0, 1)), ["", ""]);
});

Deno.test("an accepted and a rejected update in one poll count as a rejection, unless one already stood", () => {
  assert.deepEqual(followPolls(rds(1, 0), rds(2, 1)), ["", "r"]);
  assert.deepEqual(followPolls([], rds(1, 1)), ["", "r"]);
  assert.deepEqual(followPolls(rds(1, 0), rds(1, 40), rds(2, 55)), ["", "r", ""]);
});

Deno.test("a filter or secret that Envoy accepts only because it was sent again stays rejected", () => {
  const ecds = (accepted: number, rejected: number, applied: number) =>
    counted("ECDS", "e", [accepted, rejected], { updates: { accepted, rejected, aborted: 1, applied } });
  const polls = [ecds(1, 0, 2), ecds(2, 1, 2), ecds(3, 1, 2), ecds(4, 2, 2), ecds(5, 2, 3)];
  assert.deepEqual(followPolls(...polls), ["", "e", "e", "e", ""]);
  assert.deepEqual(followPolls(ecds(1, 0, 2), ecds(1, 1, 1), ecds(2, 1, 1)), ["", "e", ""]);
});

Deno.test("counts inherited from the predecessor neither raise nor clear a rejection", () => {
  const own = { acceptedAtMs: 1 };
  assert.deepEqual(followPolls(rds(2, 1, own), rds(3, 2, own)), ["", ""]);
  assert.deepEqual(followPolls(rds(1, 0), rds(1, 1), rds(2, 1, own)), ["", "r", "r"]);
});

Deno.test("a rejection before the first poll counts, unless it may have been inherited", () => {
  const count = (predecessor?: readonly Subscription[]) =>
    updateRejections([rds(2, 1)], findInheritedCounts([rds(2, 1)], predecessor), []).length;
  assert.deepEqual([count([rds(5, 0)]), count([]), count([rds(5, 1)]), count()], [1, 1, 0, 0]);
});

Deno.test("one invalid endpoint is blamed on its own cluster although Envoy counts it for all", () => {
  type Counts = readonly [number, number, number?];
  const eds = (a: Counts, b: Counts) => [counted("EDS", "a", a), counted("EDS", "b", b)];
  const delta = [eds([1, 0], [1, 0]), eds([1, 1, 1], [1, 1]), eds([1, 1, 1], [2, 1]), eds([2, 1, 1], [2, 1])];
  assert.deepEqual(followPolls(...delta), ["", "a", "a", ""]);
  const repeated = [eds([1, 0], [1, 0]), eds([1, 9], [10, 9]), eds([2, 12], [14, 12])];
  assert.deepEqual(followPolls(...repeated), ["", "a", ""]);
  // An update that cannot be decoded reaches no subscription, so all are suspects.
  assert.deepEqual(followPolls(eds([1, 0], [1, 0]), eds([1, 1], [1, 1])), ["", "a,b"]);
});

const delta = (accepted: number, rejected: number, versions?: Record<string, string>, rejectedNames?: string[]) =>
  counted("LDS", "d", [accepted, rejected, rejected], { isDelta: true, versions, rejectedNames });

Deno.test("with delta xDS, a rejection lasts until that resource is changed, reverted or removed", () => {
  const start = [delta(1, 0), delta(1, 1, { a: "1", b: "1" }, ["a"]), delta(2, 1, { a: "1", b: "2", c: "2" })];
  const endings: Record<string, string>[] = [{ a: "3", b: "2", c: "2" }, { a: "1", b: "2", c: "2" }, {
    b: "2",
    c: "2",
  }];
  for (const versions of endings) assert.deepEqual(followPolls(...start, delta(3, 1, versions)), ["", "d", "d", ""]);
});

Deno.test("with delta xDS, reverting one of two rejected resources is not enough", () => {
  const versions = { a: "1", b: "1" };
  const polls = [
    delta(1, 1, versions, ["a"]),
    delta(1, 2, versions, ["b"]),
    delta(2, 2, versions),
    delta(3, 2, versions),
  ];
  assert.deepEqual(followPolls(delta(1, 0), ...polls), ["", "d", "d", "d", ""]);
});

Deno.test("with delta xDS, every resource is a suspect if Envoy does not name the rejected one", () => {
  const polls = [delta(1, 1, { a: "1", b: "1" }), delta(2, 1, { a: "2", b: "1" }), delta(3, 1, { a: "2", b: "3" })];
  assert.deepEqual(followPolls(delta(1, 0), ...polls), ["", "d", "d", ""]);
  assert.deepEqual(followPolls(delta(1, 0), delta(1, 1), delta(2, 1, { a: "2" })), ["", "d", "d"]);
});

Deno.test("without counters, a listener is rejected as long as Envoy reports its error", () => {
  const hidden = (rejectedNames?: string[]) => counted("LDS", "l", [1, 0], { updates: undefined, rejectedNames });
  assert.deepEqual(followPolls(hidden(["a"]), hidden(["a"]), hidden()), ["l", "l", ""]);
});

Deno.test("a peer's rejections are taken from its record and brought up to date", () => {
  const find = (...args: Parameters<typeof findPeerRejections>) => findPeerRejections(...args).length;
  const record = buildRejectionRecord([rds(1, 1)], updateRejections([rds(1, 1)], [rds(1, 0)], []));
  assert.deepEqual([find([rds(1, 1)], record), find([rds(2, 1)], record), find(undefined, record)], [1, 0, 1]);
  const clean = buildRejectionRecord([rds(2, 1)], []);
  assert.deepEqual([find([rds(2, 1)], clean), find([rds(2, 2)], clean)], [0, 1]);
});

Deno.test("next to a listener that was never valid, only the rejection of a loaded listener counts", () => {
  const lds = (rejected: number, rejectedNames: string[]) => counted("LDS", "l", [0, rejected], { rejectedNames });
  assert.deepEqual(followPolls(lds(1, []), lds(2, ["a"]), lds(2, ["a"]), lds(3, [])), ["", "l", "l", ""]);
  assert.deepEqual(followPolls({ ...lds(0, []), acceptedAtMs: 1, updates: undefined }), [""]);
});
