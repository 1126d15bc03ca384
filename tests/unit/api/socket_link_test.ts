import assert from "node:assert/strict";
import { SocketLink } from "../../../lib/api/listeners/socket_link.ts";
import { parseSocketLocation, parseSocketPid } from "../../../lib/config/api_socket.ts";
import type { SupervisorFact } from "../../../lib/observe/log/supervisor_fact.ts";
import { type TempDir, tempDir } from "../../support/tempdir.ts";
import { pause, until } from "../../support/until.ts";

/** Long enough for each fake supervisor to poll the api.sock symlink several times. */
const SOME_LOOKS_MS = 200;

/** Starts a fake supervisor that accepts connections on `api-<pid>.sock` and competes for the api.sock symlink. */
function supervisor(dir: TempDir, pid: number, turn?: Promise<void>) {
  const place = parseSocketLocation(dir.at("api.sock"));
  const socket = dir.at(`api-${pid}.sock`);
  const listener = Deno.listen({ transport: "unix", path: socket });
  const asked = { times: 0 };
  void (async () => {
    for await (const connection of listener) {
      asked.times++;
      connection.close();
    }
  })();
  const told: SupervisorFact[] = [];
  const tell = (fact: SupervisorFact) => void told.push(fact);
  const link = new SocketLink({ place, socket, tell, lookMs: 20, ...(turn === undefined ? {} : { turn }) });
  let isOver = false;
  return {
    told,
    asked,
    begin: () => link.begin(),
    /** Simulates a killed supervisor: it stops accepting connections and leaves the symlink in place. */
    end() {
      if (isOver) return;
      isOver = true;
      link.close();
      listener.close();
    },
    [Symbol.dispose]() {
      this.end();
    },
  };
}

function held(dir: TempDir, by: number, socket: number): SupervisorFact {
  return {
    kind: "api_link_held",
    path: dir.at("api.sock"),
    holder: dir.at(`api-${by}.sock`),
    pid: by,
    socket: dir.at(`api-${socket}.sock`),
  };
}

const leadsTo = (dir: TempDir) => Deno.readLinkSync(dir.at("api.sock"));

Deno.test("the api.sock link stays with its holder until the holder stops accepting connections", async () => {
  await using dir = tempDir();
  using first = supervisor(dir, 1);
  using second = supervisor(dir, 2);
  const listening = { kind: "api_listening", path: dir.at("api.sock") } as const;
  assert.equal(await first.begin(), undefined);
  assert.equal(await second.begin(), undefined);
  await pause(SOME_LOOKS_MS);
  assert.equal(leadsTo(dir), "api-1.sock");
  assert.deepEqual([first.told, second.told], [[listening], [held(dir, 1, 2)]]);
  assert.equal(second.asked.times, 0, "a supervisor that does not hold the link must not be probed");
  first.end();
  await until("the link points to the second supervisor", () => leadsTo(dir) === "api-2.sock");
  assert.deepEqual(second.told, [held(dir, 1, 2), listening]);
});

Deno.test("the api.sock link is replaced if it dangles, loops, points to a file or is removed", async () => {
  await using dir = tempDir();
  dir.write("file", "");
  using one = supervisor(dir, 1);
  Deno.symlinkSync("gone.sock", dir.at("api.sock"));
  assert.equal(await one.begin(), undefined);
  assert.equal(leadsTo(dir), "api-1.sock");
  for (const target of ["api.sock", "file", "file/api.sock", dir.at("gone.sock"), undefined]) {
    Deno.removeSync(dir.at("api.sock"));
    if (target !== undefined) Deno.symlinkSync(target, dir.at("api.sock"));
    await until(`the link is restored after pointing to ${target}`, () => leadsTo(dir) === "api-1.sock");
  }
});

Deno.test("a supervisor that takes over claims the api.sock link, and the previous holder reclaims it only after that supervisor exits", async () => {
  await using dir = tempDir();
  const [firstTurn, secondTurn] = [Promise.withResolvers<void>(), Promise.withResolvers<void>()];
  using first = supervisor(dir, 1, firstTurn.promise);
  using second = supervisor(dir, 2, secondTurn.promise);
  await first.begin();
  firstTurn.resolve();
  await pause(SOME_LOOKS_MS);
  await second.begin();
  await pause(SOME_LOOKS_MS);
  assert.equal(leadsTo(dir), "api-1.sock");
  secondTurn.resolve();
  await until("the link points to the second supervisor", () => leadsTo(dir) === "api-2.sock");
  await pause(SOME_LOOKS_MS);
  assert.equal(leadsTo(dir), "api-2.sock");
  assert.deepEqual(first.told.at(-1), held(dir, 2, 1));
  second.end();
  await until("the link points to the first supervisor again", () => leadsTo(dir) === "api-1.sock");
});

Deno.test("a regular file that replaced the api.sock link is left alone and logged once", async () => {
  await using dir = tempDir();
  using one = supervisor(dir, 1);
  await one.begin();
  Deno.removeSync(dir.at("api.sock"));
  dir.write("api.sock", "precious");
  await until("the failure is logged", () => one.told.some(({ kind }) => kind === "api_failed"));
  await pause(SOME_LOOKS_MS);
  assert.equal(one.told.length, 2);
  assert.equal(Deno.readTextFileSync(dir.at("api.sock")), "precious");
});

Deno.test("a stopped supervisor does not recreate the api.sock link", async () => {
  await using dir = tempDir();
  using first = supervisor(dir, 1);
  await first.begin();
  first.end();
  Deno.removeSync(dir.at("api.sock"));
  await pause(SOME_LOOKS_MS);
  assert.throws(() => leadsTo(dir), Deno.errors.NotFound);
});

Deno.test("the owner's pid is parsed from the name of an API socket", () => {
  const place = parseSocketLocation("/run/api.sock");
  assert.equal(parseSocketPid(place, "/run/api-42.sock"), 42);
  assert.equal(parseSocketPid(place, "/run/api-42-3.sock"), 42);
  for (const other of ["/run/other-42.sock", "/run/api-x.sock", "/elsewhere/api-42.sock", "/run/api.sock"]) {
    assert.equal(parseSocketPid(place, other), undefined, other);
  }
});
