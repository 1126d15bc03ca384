/**
 * Attacks on Envoy's admin port. When the tests run as root, the attacker is another user.
 *
 * @module
 */
import assert from "node:assert/strict";
import { spawnPythonAsOtherUser } from "../support/system/other_user.ts";
import { until } from "../support/until.ts";
import { assertNoFailures, createFixture, findEvents } from "../integration/fixture.ts";

/** Python script that binds the admin port while it is free during a handoff, then impersonates the new epoch. */
const HIJACK_ADMIN_SCRIPT = `
port, epoch = int(sys.argv[1]), int(sys.argv[2])
body = json.dumps({"version": "f00/1.40.0/Clean/RELEASE/BoringSSL", "state": "LIVE", "hot_restart_version": "11.104",
  "command_line_options": {"restart_epoch": epoch, "concurrency": 1}})
answer = ("HTTP/1.1 200 OK\\r\\ncontent-length: %d\\r\\n\\r\\n%s" % (len(body), body)).encode()
print("waits")
while True:
  s = socket.socket()
  s.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
  try:
    s.bind(("127.0.0.1", port))
    s.listen(64)
    break
  except OSError:
    s.close()
print("took it")
while True:
  c, _ = s.accept()
  print("asked")
  try:
    c.recv(4096)
    c.sendall(answer)
  except OSError:
    pass
  c.close()
`;

Deno.test("a process that hijacks the admin port during a handoff is not mistaken for the new epoch", async () => {
  await using fixture = createFixture();
  const epochd = await fixture.start();
  const traffic = fixture.startTraffic();
  const port = (fixture.admin as { port: number }).port;
  // If the new Envoy binds the admin port before the attacker does, try again with the next handoff.
  for (let epoch = 1;; epoch++) {
    assert.ok(epoch < 10, "the attacker never got the port");
    await using thief = spawnPythonAsOtherUser(HIJACK_ADMIN_SCRIPT, [String(port), String(epoch)]);
    await until("the attacker is ready", () => thief.output());
    assert.match(thief.output(), /^waits/);
    epochd.signal("SIGHUP");
    const isDecided = () => findEvents(epochd, "handoff_live", "handoff_failed").length >= epoch;
    await until("the handoff succeeds or fails", isDecided);
    const decided = findEvents(epochd, "handoff_live", "handoff_failed").at(-1);
    const hasBoundPort = () => thief.output().includes("took it");
    // The new Envoy can exit with a bind error before the attacker's output arrives.
    if (decided?.event === "handoff_failed") {
      await until("the attacker reports that it has bound the port", hasBoundPort);
    }
    if (!hasBoundPort()) {
      await epochd.waitForEvent("handoff_done", ({ handoff }) => handoff === epoch);
      continue;
    }
    assert.equal(decided?.event, "handoff_failed", epochd.log.tail());
    assert.equal(decided.refusal, "child_died");
    break;
  }
  // The port is free again, so epochd replaces the serving epoch, which has lost its admin listener.
  await epochd.waitForEvent("handoff_live");
  assertNoFailures(await traffic.stop());
  assert.ok(epochd.envoyPids().length >= 1);
});
