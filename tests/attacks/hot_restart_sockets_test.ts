/**
 * Attacks on Envoy's hot restart sockets. When the tests run as root, the attacker is another user.
 *
 * @module
 */
import assert from "node:assert/strict";
import { spawnPythonAsOtherUser } from "../support/system/other_user.ts";
import { hotRestartSocketNumber } from "../support/envoy/base_ids.ts";
import { until, within } from "../support/until.ts";
import { assertNoFailures, createFixture, waitForHandoff } from "../integration/fixture.ts";

const listSocketNumbers = (baseId: number) =>
  [0, 1, 2].map((socketIndex) => String(hotRestartSocketNumber(baseId, socketIndex)));

/** Python script that sends a PassListenSocket and a Terminate request to every hot restart socket of the base id. */
const SEND_REQUESTS_SCRIPT = `
port, numbers = sys.argv[1], sys.argv[2:]
def say(name, body):
  s = socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM)
  s.bind("")
  s.settimeout(1)
  s.sendto(struct.pack(">Q", len(body)) + body, name)
for line in open("/proc/net/unix"):
  fields = line.split()
  if len(fields) < 8 or fields[7].rstrip("@").rsplit("_", 1)[-1] not in numbers:
    continue
  shown = fields[7].rstrip("@")
  name = fields[7].replace("@", "\\0") if shown.startswith("@") else fields[7]
  url = ("tcp://127.0.0.1:" + port).encode()
  pass_listen_socket = bytes([0x0a, len(url) + 2, 0x0a, len(url)]) + url
  for body in (pass_listen_socket, bytes([0x0a, 2, 0x2a, 0])):
    try:
      say(name, body)
      print(shown, "took it")
    except OSError as error:
      print(shown, error.strerror)
print("over")
`;

/** Python script that binds and holds every free abstract socket name of the base id. */
const SQUAT_NAMES_SCRIPT = `
held = []
for number in sys.argv[1:]:
  for role in ("child", "parent", "udp_child", "udp_parent"):
    s = socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM)
    try:
      s.bind(("\\0envoy_domain_socket_%s_%s" % (role, number)).ljust(108, "\\0"))
      held.append(s)
    except OSError:
      pass
print("took", len(held))
time.sleep(600)
`;

Deno.test(
  "another user cannot terminate Envoy, steal its listen socket or block a handoff through the hot restart sockets",
  {
    // Needs root to switch users: Envoy's own user is allowed to do all of this.
    ignore: Deno.uid() !== 0,
  },
  async () => {
    await using fixture = createFixture();
    const epochd = await fixture.start();
    const traffic = fixture.startTraffic();
    const { port } = fixture.listener;
    await using attacker = spawnPythonAsOtherUser(SEND_REQUESTS_SCRIPT, [
      String(port),
      ...listSocketNumbers(epochd.baseId),
    ]);
    await until("the attacker has sent its requests", () => attacker.output().includes("over"));
    const results = attacker.output().split("\n").filter((line) => line.startsWith(epochd.stateDir));
    assert.equal(results.length, 8, attacker.output());
    for (const line of results) assert.match(line, /Permission denied$/);
    await using squatter = spawnPythonAsOtherUser(SQUAT_NAMES_SCRIPT, listSocketNumbers(epochd.baseId));
    await until("the attacker has bound the socket names", () => /took \d+/.test(squatter.output()));
    assert.match(squatter.output(), /took 11/);
    // Three handoffs use all three socket indexes and return to the first.
    for (let at = 1; at <= 3; at++) {
      epochd.signal("SIGHUP");
      await waitForHandoff(epochd, at, "done");
    }
    assertNoFailures(await traffic.stop());
  },
);

Deno.test("with abstract sockets the attacks succeed, and the failure names the process that holds the socket name", async () => {
  await using fixture = createFixture();
  const abstract = ["--hot-restart-sockets", "abstract"];
  // Disable retries: a retried Envoy could start without a parent and replace the one that the attack terminates.
  const epochd = await fixture.start({ extraArguments: [...abstract, "--retry-limit", "0"] });
  {
    await using squatter = spawnPythonAsOtherUser(SQUAT_NAMES_SCRIPT, listSocketNumbers(epochd.baseId));
    await until("the attacker has bound the socket names", () => /took \d+/.test(squatter.output()));
    epochd.signal("SIGHUP");
    const { refusal, detail } = await epochd.waitForEvent("handoff_failed");
    assert.equal(refusal, "child_died");
    assert.match(
      String(detail),
      /exit code 1: process \d+ has bound its hot restart socket envoy_domain_socket_(child|parent)_\d+$/,
    );
  }
  await using attacker = spawnPythonAsOtherUser(SEND_REQUESTS_SCRIPT, [
    String(fixture.listener.port),
    ...listSocketNumbers(epochd.baseId),
  ]);
  await until("the attacker has sent its requests", () => attacker.output().includes("over"));
  await epochd.waitForEvent("serving_epoch_died");
  assert.equal((await within("epochd's exit", epochd.exit)).code, 1);
});
