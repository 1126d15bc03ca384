/**
 * Attacks on Envoy's hot restart sockets. When the tests run as root, the attacker is another user.
 *
 * @module
 */
import assert from "node:assert/strict";
import { spawnPythonAsOtherUser } from "../support/system/other_user.ts";
import { hotRestartSocketNumber } from "../support/envoy/base_ids.ts";
import { listRelays } from "../support/envoy/relays.ts";
import { until } from "../support/until.ts";
import { assertNoFailures, createFixture, findEvents, waitForHandoff } from "../integration/fixture.ts";

const listSocketNumbers = (baseId: number) =>
  [0, 1, 2].map((socketIndex) => String(hotRestartSocketNumber(baseId, socketIndex)));

/**
 * Python script that sends PassListenSocket, Terminate and a signal number to every abstract socket of the base id and to
 * each given file, with every type of socket. It prints the results for the files.
 */
const SEND_REQUESTS_SCRIPT = `
port, numbers, files = sys.argv[1], sys.argv[2:5], sys.argv[5:]
shown = [line.split()[-1] for line in open("/proc/net/unix")]
abstract = [name.replace("@", "\\0") for name in shown if name[0] == "@" and name.rstrip("@").rsplit("_", 1)[-1] in numbers]
url = ("tcp://127.0.0.1:" + port).encode()
requests = [bytes([0x0a, len(url) + 4, 0x0a, len(url) + 2, 0x0a, len(url)]) + url, bytes([0x0a, 2, 0x2a, 0])]
for name in abstract + files:
  results = set()
  for kind in (socket.SOCK_DGRAM, socket.SOCK_STREAM, socket.SOCK_SEQPACKET):
    for message in [struct.pack(">Q", len(body)) + body for body in requests] + [bytes([9])]:
      with socket.socket(socket.AF_UNIX, kind | socket.SOCK_NONBLOCK) as s:
        try:
          s.connect(name)
          s.send(message)
          results.add("sent")
        except OSError as error:
          results.add(error.strerror)
  if name in files:
    print("result:", *results)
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

const MODES = {
  "by default": [],
  "with --cross-pod": ["--cross-pod"],
  "with --slot": ["--cross-pod", "--slot", "a"],
};

for (const [mode, extraArguments] of Object.entries(MODES)) {
  Deno.test(`another user cannot terminate Envoy, steal its listen socket or block a handoff ${mode}`, {
    // Needs root to switch users: Envoy's own user is allowed to do all of this.
    ignore: Deno.uid() !== 0,
  }, async () => {
    await using fixture = createFixture();
    const epochd = await fixture.start({ extraArguments });
    // The sockets must be private even if the directories above them are not.
    for (const path of [fixture.directory.path, fixture.directory.at("run"), epochd.stateDir]) {
      Deno.chmodSync(path, 0o755);
    }
    const traffic = fixture.startTraffic({ requestsPerSecond: 100 });
    const numbers = listSocketNumbers(epochd.baseId);
    const { directory } = await until("epoch 0 has a relay", () => listRelays(epochd.baseId)[0]);
    const files = [...Deno.readDirSync(directory)].filter(({ isFile, isSymlink }) => !isFile && !isSymlink).map((
      { name },
    ) => `${directory}/${name}`);
    assert.equal(files.length, 12, "Envoy has five sockets, and its relay seven");
    await using attacker = spawnPythonAsOtherUser(SEND_REQUESTS_SCRIPT, [
      `${fixture.listener.port}`,
      ...numbers,
      ...files,
    ]);
    await until("the attacker has finished", () => /over|ended/.test(attacker.output()));
    assert.deepEqual(attacker.output().match(/^result: .*/gm), files.map(() => "result: Permission denied"));
    // Only the name that reserves the base id is taken.
    await using squatter = spawnPythonAsOtherUser(SQUAT_NAMES_SCRIPT, numbers);
    await until("the attacker has bound the socket names", () => /took \d+/.test(squatter.output()));
    assert.match(squatter.output(), /took 11/);
    epochd.signal("SIGHUP");
    await waitForHandoff(epochd, 1, "done");
    assert.deepEqual(findEvents(epochd, "handoff_failed", "relay_failed", "serving_epoch_died"), []);
    assertNoFailures(await traffic.stop());
  });
}
