import assert from "node:assert/strict";
import {
  classifyChange,
  diffConfigs,
  findStaticChanges,
  getServiceAction,
  isUnchanged,
} from "../../../lib/config/rules/lifecycle.ts";
import { configFieldRows } from "../../../lib/config/fields/schema.ts";
import type { SerializedConfig, SerializedFields } from "../../../lib/config/fields/serialize.ts";

function makeConfig(
  services: Record<string, SerializedFields>,
  log: SerializedFields = { level: "info" },
): SerializedConfig {
  return { services, api: { socket: "/run/a.sock", client_roles: [] }, metrics: {}, upgrade: {}, log };
}

const edge: SerializedFields = { base_id: 1, drain_time: "30s", watchdog: "3s", envoy_args: ["-l", "info"] };

Deno.test("equal configurations have an empty diff, including equal lists", () => {
  const diff = diffConfigs(makeConfig({ edge }), makeConfig({ edge: { ...edge, envoy_args: ["-l", "info"] } }));
  assert.deepEqual(diff, { changes: [], added: [], removed: [] });
  assert.ok(isUnchanged(diff));
  assert.equal(classifyChange(diff), "unchanged");
});

Deno.test("a configuration diff lists each changed field with both values and its lifecycle", () => {
  const { drain_time: _, ...shorter } = edge;
  const requested = makeConfig({ edge: { ...shorter, watchdog: "5s", ready_marker: "/m" } }, { level: "debug" });
  assert.deepEqual(diffConfigs(makeConfig({ edge }), requested).changes, [
    { field: "services.edge.drain_time", service: "edge", lifecycle: "hot-restart", running: "30s" },
    { field: "services.edge.ready_marker", service: "edge", lifecycle: "static", asked: "/m" },
    { field: "services.edge.watchdog", service: "edge", lifecycle: "dynamic", running: "3s", asked: "5s" },
    { field: "log.level", lifecycle: "dynamic", running: "info", asked: "debug" },
  ]);
});

Deno.test("a diff is classified by its most disruptive change, and each service gets its own action", () => {
  const [core, other] = [{ ...edge, base_id: 2 }, { ...edge, base_id: 3 }];
  const running = makeConfig({ edge, core, other });
  const requested = makeConfig({ edge: { ...edge, drain_time: "20s" }, core: { ...core, watchdog: "9s" }, new: edge });
  const diff = diffConfigs(running, requested);
  assert.equal(classifyChange(diff), "hot_restart");
  assert.deepEqual(
    ["edge", "core", "other", "new", "nobody"].map((name) => getServiceAction(diff, name)),
    ["hot_restart", "dynamic", "remove", "add", "none"],
  );
  const bad = diffConfigs(running, makeConfig({ edge: { ...edge, base_id: 9 }, core, other }));
  assert.equal(classifyChange(bad), "refused");
  assert.deepEqual(findStaticChanges(bad).map(({ field }) => field), ["services.edge.base_id"]);
  assert.equal(classifyChange(diffConfigs(makeConfig({ edge }), makeConfig({ edge, core }))), "dynamic");
});

Deno.test("a configuration diff handles a service named `constructor`", () => {
  const diff = diffConfigs(
    makeConfig({ edge }),
    makeConfig({ edge, constructor: edge } as Record<string, SerializedFields>),
  );
  assert.deepEqual(diff.added, ["constructor"]);
});

Deno.test("configuration fields have the expected lifecycles", () => {
  const lifecycles = new Map(configFieldRows().map(({ field, lifecycle }) => [field, lifecycle]));
  const expected = {
    "services.NAME.base_id": "static",
    "services.NAME.concurrency": "static",
    "services.NAME.envoy_config": "hot-restart",
    "services.NAME.drain_time": "hot-restart",
    "services.NAME.watchdog": "dynamic",
    "services.NAME.jitter": "dynamic",
    "api.socket": "static",
    "api.listen": "static",
    "api.persist": "dynamic",
    "log.level": "dynamic",
    "log.format": "dynamic",
  };
  for (const [field, lifecycle] of Object.entries(expected)) assert.equal(lifecycles.get(field), lifecycle, field);
});
