import assert from "node:assert/strict";
import { OrphanCleanup } from "../../../../lib/adapters/processes/orphan_cleanup.ts";
import { tempDir } from "../../../support/tempdir.ts";

/** Above the kernel's highest pid. */
const UNUSED_PID = 5_000_000;

const findOrphans = (procDir: string) => new OrphanCleanup({ baseId: 7, pidScope: "boot/1", procDir }).findOrphans();

Deno.test("an Envoy is an orphan if its supervisor has exited, but not if /proc only hides that", async () => {
  await using proc = tempDir();
  const envoy = String(UNUSED_PID + 1);
  Deno.mkdirSync(proc.at(envoy));
  proc.write(`${envoy}/stat`, Deno.readTextFileSync("/proc/self/stat"));
  for (const [supervisor, orphans] of [[UNUSED_PID, 1], [Deno.pid, 0]]) {
    proc.write(`${envoy}/environ`, `EPOCHD_SUPERVISOR=7 boot/1 ${supervisor} 5\0`);
    assert.equal(findOrphans(proc.path).length, orphans);
  }
});

Deno.test("an unreadable /proc does not fail the search for orphans", () => {
  assert.deepEqual(findOrphans("/no/such/proc"), []);
});
