import assert from "node:assert/strict";
import { BLOCKED_STATUS, RestrictedAdminIdentity } from "../../../../lib/adapters/envoy/restricted_admin.ts";
import type { SharedMemory } from "../../../../lib/adapters/envoy/shared_memory.ts";
import { tempDir } from "../../../support/tempdir.ts";

Deno.test("with every admin path blocked, a serving epoch stays LIVE while its successor initialises", async () => {
  await using directory = tempDir();
  for (const epoch of ["4", "5"]) Deno.mkdirSync(directory.at(epoch));
  directory.write("4/live", "");
  const segment = { kind: "present", initializing: true } as Awaited<ReturnType<SharedMemory["inspect"]>>;
  const restricted = new RestrictedAdminIdentity({ inspect: () => Promise.resolve(segment) });
  const requestReady = () => Promise.resolve({ kind: "reply", status: BLOCKED_STATUS, body: "" } as const);
  const identify = async (epoch: number) => {
    const admin = { kind: "unix", path: directory.at(`${epoch}/admin`), epoch } as const;
    const result = await restricted.query(admin, undefined, requestReady);
    return result.kind === "answered" ? `${result.identity.epoch} ${result.identity.state}` : result.detail;
  };
  assert.deepEqual(await Promise.all([4, 5].map(identify)), ["4 LIVE", "5 INITIALIZING"]);
  directory.write("5/live", "");
  assert.deepEqual(await Promise.all([4, 5].map(identify)), ["4 LIVE", "5 LIVE"]);
});
