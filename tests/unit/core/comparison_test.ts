import assert from "node:assert/strict";
import {
  type Collection,
  describeResource,
  findLacking,
  findUnexplained,
  type LoadedResources,
  type Resource,
  type ResourceOrigins,
  type Source,
} from "../../../lib/core/handoff/comparison.ts";

const FILE: Source = { kind: "file", fingerprint: "lds.yaml" };
const ADS: Source = { kind: "control_plane", fingerprint: "ads" };
const WEB: Resource = { kind: "listener", name: "web" };

const listLacking = (before: LoadedResources, after: LoadedResources) =>
  findLacking(before, after).map(describeResource);

function buildOrigins(fields: Partial<ResourceOrigins> = {}): ResourceOrigins {
  return { node: "a", references: new Map(), loading: new Set(), ...fields };
}

function buildCollection(source: Source, names: readonly string[] = [], isWholeFile = false): Collection {
  return { source, names: new Set(names), isWholeFile };
}

/** Returns how long the resource may be lacking, or undefined if that is explained. */
function findGraceMs(resource: Resource, before: Partial<ResourceOrigins>, after: Partial<ResourceOrigins>) {
  return findUnexplained([resource], buildOrigins(before), buildOrigins(after))[0]?.graceMs;
}

Deno.test("each kind of resource can be lacking, and additions are ignored", () => {
  const build = (name: string): LoadedResources => ({
    listeners: [{ name, address: name }],
    clusters: new Map([[name, "healthy"]]),
    routes: new Set([name]),
    secrets: new Set([name]),
    filters: new Set([name]),
  });
  assert.deepEqual(
    listLacking(build("x"), build("y")),
    ["listener x", "route configuration x", "secret x", "filter configuration x", "cluster x"],
  );
  assert.deepEqual(listLacking(build("x"), build("x")), []);
  assert.deepEqual([listLacking(build("x"), {}), listLacking({}, build("x"))], [[], []], "a list was not read");
});

Deno.test("a listener with a new name replaces the one that had its address, but a remaining one does not", () => {
  const at80 = (...names: string[]) => ({ listeners: names.map((name) => ({ name, address: "0.0.0.0:80" })) });
  assert.deepEqual(listLacking(at80("random-1"), at80("random-2")), []);
  assert.deepEqual(listLacking(at80("tcp", "udp"), at80("tcp")), ["listener udp"]);
});

Deno.test("hosts are lacking only if the predecessor has a healthy one", () => {
  assert.deepEqual(
    listLacking(
      { clusters: new Map([["c", "healthy"], ["b", "none"], ["a", "healthy"], ["d", "pending"]]) },
      { clusters: new Map([["a", "none"], ["b", "none"], ["c", "pending"], ["d", "none"]]) },
    ),
    ["healthy hosts in cluster a", "healthy hosts in cluster c"],
  );
});

Deno.test("an emptied file explains nothing, even together with an edit of the node", () => {
  const before = { listeners: buildCollection(FILE, ["web"]) };
  assert.equal(findGraceMs(WEB, before, { listeners: buildCollection(FILE) }), 0);
  assert.equal(findGraceMs(WEB, before, { listeners: buildCollection(FILE), node: "b" }), 0);
});

Deno.test("a listener may be lacking if it was static, was taken out of its file, or its source was edited", () => {
  const before = { listeners: buildCollection(FILE, ["web"]) };
  const empty = { listeners: buildCollection(FILE) };
  assert.equal(findGraceMs(WEB, empty, empty), undefined);
  assert.equal(findGraceMs(WEB, before, { listeners: buildCollection(FILE, ["other"], true) }), undefined);
  assert.equal(findGraceMs(WEB, before, { listeners: buildCollection(ADS) }), undefined);
  assert.equal(findGraceMs(WEB, before, {}), undefined);
});

Deno.test("a control plane gets time for a removal, and may send another node other resources", () => {
  const cluster: Resource = { kind: "cluster", name: "api" };
  const [before, after] = [{ clusters: buildCollection(ADS, ["api"]) }, { clusters: buildCollection(ADS) }];
  assert.equal(findGraceMs(cluster, before, after), 500);
  assert.equal(findGraceMs(cluster, before, { ...after, loading: new Set(["cluster api"]) }), 5_000);
  assert.equal(findGraceMs(cluster, before, { ...after, node: "b" }), undefined);
});

Deno.test("a referenced resource is missing only while the successor refers to it through the same source", () => {
  const secret: Resource = { kind: "secret", name: "cert" };
  const from = (...sources: Source[]) => ({ references: new Map([["secret cert", sources]]) });
  assert.equal(findGraceMs(secret, from(FILE), from(ADS, FILE)), 0);
  assert.equal(findGraceMs(secret, from(FILE), from(ADS)), undefined);
  assert.equal(findGraceMs(secret, from(FILE), {}), undefined);
});
