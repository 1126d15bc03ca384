/**
 * Attacks on Envoy's admin port. When the tests run as root, the attacker is another user.
 *
 * @module
 */
import assert from "node:assert/strict";
import { serverInfo } from "../support/envoy/admin.ts";
import { findRelayPid } from "../support/envoy/relays.ts";
import { spawnPythonAsOtherUser } from "../support/system/other_user.ts";
import { until } from "../support/until.ts";
import { createFixture, waitForHandoff } from "../integration/fixture.ts";

/** Python script that keeps trying to bind the admin port. */
const HIJACK_ADMIN_SCRIPT = `
print("waits")
while True:
  with socket.socket() as s:
    s.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
    s.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEPORT, 1)
    try:
      s.bind(("127.0.0.1", int(sys.argv[1])))
      s.listen(64)
      print("took it")
      time.sleep(600)
    except OSError:
      time.sleep(0.001)
`;

Deno.test("the admin port is never free for another process during a handoff or a restart of the relay", async () => {
  await using fixture = createFixture();
  const epochd = await fixture.start();
  await using thief = spawnPythonAsOtherUser(HIJACK_ADMIN_SCRIPT, [String((fixture.admin as { port: number }).port)]);
  await until("the attacker is ready", () => thief.output());
  epochd.signal("SIGHUP");
  await waitForHandoff(epochd, 1, "done");
  Deno.kill(findRelayPid(epochd.baseId, 1)!, "SIGKILL");
  await epochd.waitForEvent("relay_failed");
  assert.equal((await serverInfo(fixture.admin)).epoch, 1);
  assert.equal(thief.output().trim(), "waits");
});
