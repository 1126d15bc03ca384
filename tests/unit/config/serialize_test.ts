import assert from "node:assert/strict";
import { configSchema } from "../../../lib/config/fields/schema.ts";
import { serializeConfig } from "../../../lib/config/fields/serialize.ts";

Deno.test("a serialised configuration parses back to the same values for every value type", () => {
  const given = {
    services: {
      edge: {
        envoy_config: "/etc/envoy.yaml",
        drain_time: "90s",
        parent_shutdown_time: "2m",
        jitter: "0",
        crash_budget: "3 in 90s",
        max_error_increase: "0.5 %",
        envoy_args: ["-l", "info"],
        concurrency: 2,
      },
      other: { envoy_config: "/x", base_id: 3 },
    },
    api: { listen: "127.0.0.1:9002", client_roles: ["admin:CN=a, O=b"], persist: false },
    log: { level: "warn" },
  };
  const fields = configSchema.parse(given);
  const written = serializeConfig(fields);
  assert.equal(written.services.edge?.drain_time, "1m30s");
  assert.equal(written.services.edge?.crash_budget, "3 in 1m30s");
  assert.equal(written.services.edge?.max_error_increase, "0.5%");
  assert.deepEqual(written.api.client_roles, ["admin:CN=a, O=b"]);
  assert.equal(written.services.other?.state_dir, "/run/epochd/state-other");
  assert.deepEqual(serializeConfig(configSchema.parse(written)), written);
});
