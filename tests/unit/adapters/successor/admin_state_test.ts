import assert from "node:assert/strict";
import { carryAdminState } from "../../../../lib/adapters/successor/admin_state.ts";

Deno.test("admin state that cannot be read from the predecessor is reported as unknown", async () => {
  const envoy = { admin: { kind: "unix", path: "/admin" }, pid: 1 } as const;
  const broken = { request: () => Promise.resolve({ kind: "none", why: "garbage", detail: "not HTTP" } as const) };
  const result = await carryAdminState(broken, envoy, envoy, 0);
  assert.deepEqual(result.kind === "carried" && result.unknown, ["/healthcheck/fail", "/runtime_modify"]);
});
