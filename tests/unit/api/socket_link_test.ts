import assert from "node:assert/strict";
import { ApiSocketSymlink } from "../../../lib/api/listeners/socket_link.ts";
import { parseSocketLocation, parseSocketPid } from "../../../lib/config/api_socket.ts";
import type { SupervisorFact } from "../../../lib/observe/log/supervisor_fact.ts";
import { type TempDir, tempDir } from "../../support/tempdir.ts";
import { pause, until } from "../../support/until.ts";

/** Long enough for each fake supervisor to poll the api.sock symlink several times. */
const SEVERAL_POLLS_MS = 200;

/** Starts a fake supervisor that accepts connections on `api-<pid>.sock` and competes for the api.sock symlink. */
function startFakeSupervisor(dir: TempDir, pid: number, takeover?: Promise<void>) {
  const paths = parseSocketLocation(dir.at("api.sock"));
  const socket = dir.at(`api-${pid}.sock`);
  const listener = Deno.listen({ transport: "unix", path: socket });
  const probes = { times: 0 };
  void (async () => {
    for await (const connection of listener) {
      probes.times++;
      connection.close();
    }
  })();
  const logged: SupervisorFact[] = [];
  const log = (fact: SupervisorFact) => void logged.push(fact);
  const link = new ApiSocketSymlink({ location: paths, socket, log, pollMs: 20, takeover });
  let isStopped = false;
  return {
    logged,
    probes,
    begin: () => link.claimAndStartPolling(),
    /** Simulates a killed supervisor: it stops accepting connections and leaves the symlink in place. */
    stop() {
      if (isStopped) return;
      isStopped = true;
      link.stopPolling();
      listener.close();
    },
    [Symbol.dispose]() {
      this.stop();
    },
  };
}

function makeApiSymlinkHeldEvent(dir: TempDir, holderPid: number, ownPid: number): SupervisorFact {
  return {
    kind: "api_link_held",
    path: dir.at("api.sock"),
    holder: dir.at(`api-${holderPid}.sock`),
    pid: holderPid,
    socket: dir.at(`api-${ownPid}.sock`),
  };
}

const readLinkTarget = (dir: TempDir) => Deno.readLinkSync(dir.at("api.sock"));

Deno.test("the api.sock link stays with its holder until the holder stops accepting connections", async () => {
  await using dir = tempDir();
  using first = startFakeSupervisor(dir, 1);
  using second = startFakeSupervisor(dir, 2);
  const listening = { kind: "api_listening", path: dir.at("api.sock") } as const;
  assert.equal(await first.begin(), undefined);
  assert.equal(await second.begin(), undefined);
  await pause(SEVERAL_POLLS_MS);
  assert.equal(readLinkTarget(dir), "api-1.sock");
  assert.deepEqual([first.logged, second.logged], [[listening], [makeApiSymlinkHeldEvent(dir, 1, 2)]]);
  assert.equal(second.probes.times, 0, "a supervisor that does not hold the link must not be probed");
  first.stop();
  await until("the link points to the second supervisor", () => readLinkTarget(dir) === "api-2.sock");
  assert.deepEqual(second.logged, [makeApiSymlinkHeldEvent(dir, 1, 2), listening]);
});

Deno.test("the api.sock link is replaced if it dangles, loops, points to a file or is removed", async () => {
  await using dir = tempDir();
  dir.write("file", "");
  using one = startFakeSupervisor(dir, 1);
  Deno.symlinkSync("gone.sock", dir.at("api.sock"));
  assert.equal(await one.begin(), undefined);
  assert.equal(readLinkTarget(dir), "api-1.sock");
  for (const target of ["api.sock", "file", "file/api.sock", dir.at("gone.sock"), undefined]) {
    Deno.removeSync(dir.at("api.sock"));
    if (target !== undefined) Deno.symlinkSync(target, dir.at("api.sock"));
    await until(`the link is restored after pointing to ${target}`, () => readLinkTarget(dir) === "api-1.sock");
  }
});

Deno.test("a supervisor that takes over claims the api.sock link, and the previous holder reclaims it only after that supervisor exits", async () => {
  await using dir = tempDir();
  const [firstTakeover, secondTakeover] = [Promise.withResolvers<void>(), Promise.withResolvers<void>()];
  using first = startFakeSupervisor(dir, 1, firstTakeover.promise);
  using second = startFakeSupervisor(dir, 2, secondTakeover.promise);
  await first.begin();
  firstTakeover.resolve();
  await pause(SEVERAL_POLLS_MS);
  await second.begin();
  await pause(SEVERAL_POLLS_MS);
  assert.equal(readLinkTarget(dir), "api-1.sock");
  secondTakeover.resolve();
  await until("the link points to the second supervisor", () => readLinkTarget(dir) === "api-2.sock");
  await pause(SEVERAL_POLLS_MS);
  assert.equal(readLinkTarget(dir), "api-2.sock");
  assert.deepEqual(first.logged.at(-1), makeApiSymlinkHeldEvent(dir, 2, 1));
  second.stop();
  await until("the link points to the first supervisor again", () => readLinkTarget(dir) === "api-1.sock");
});

Deno.test("a regular file that replaced the api.sock link is left alone and logged once", async () => {
  await using dir = tempDir();
  using one = startFakeSupervisor(dir, 1);
  await one.begin();
  Deno.removeSync(dir.at("api.sock"));
  dir.write("api.sock", "precious");
  await until("the failure is logged", () => one.logged.some(({ kind }) => kind === "api_failed"));
  await pause(SEVERAL_POLLS_MS);
  assert.equal(one.logged.length, 2);
  assert.equal(Deno.readTextFileSync(dir.at("api.sock")), "precious");
});

Deno.test("a stopped supervisor does not recreate the api.sock link", async () => {
  await using dir = tempDir();
  using first = startFakeSupervisor(dir, 1);
  await first.begin();
  first.stop();
  Deno.removeSync(dir.at("api.sock"));
  await pause(SEVERAL_POLLS_MS);
  assert.throws(() => readLinkTarget(dir), Deno.errors.NotFound);
});

Deno.test("the owner's pid is parsed from the name of an API socket", () => {
  const paths = parseSocketLocation("/run/api.sock");
  assert.equal(parseSocketPid(paths, "/run/api-42.sock"), 42);
  assert.equal(parseSocketPid(paths, "/run/api-42-3.sock"), 42);
  for (const other of ["/run/other-42.sock", "/run/api-x.sock", "/elsewhere/api-42.sock", "/run/api.sock"]) {
    assert.equal(parseSocketPid(paths, other), undefined, other);
  }
});
