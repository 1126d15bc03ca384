import assert from "node:assert/strict";
import { dirname } from "node:path";
import { chooseDefaultPaths, findDefaultApiSocket } from "../../../../lib/adapters/files/default_paths.ts";
import { type TempDir, tempDir } from "../../../support/tempdir.ts";

const NAME = `epochd-${Deno.uid()}`;

/** Returns a search path whose system directory cannot be created. */
function makeSearchPath(dir: TempDir) {
  return { systemDir: `${dir.write("run", "")}/epochd`, sharedDirs: [dir.at("run"), dir.path] };
}

function listen(path: string): Deno.Listener {
  Deno.mkdirSync(dirname(path), { recursive: true, mode: 0o700 });
  return Deno.listen({ transport: "unix", path });
}

Deno.test("each base id gets its own paths, except in the system directory with an epochd.yaml", async () => {
  await using dir = tempDir();
  const system = { systemDir: dir.at("epochd"), sharedDirs: [] };
  assert.equal(chooseDefaultPaths(7, true, system).apiSocket, dir.at("epochd/api.sock"));
  assert.equal(chooseDefaultPaths(7, false, system).apiSocket, dir.at("epochd/base-id-7/api.sock"));
  assert.equal(chooseDefaultPaths(7, true, makeSearchPath(dir)).stateDir, dir.at(NAME, "base-id-7/state"));
});

Deno.test("a directory that others can write to is used by neither supervisor nor client", async () => {
  await using dir = tempDir();
  const search = makeSearchPath(dir);
  using _planted = listen(dir.at(NAME, "api.sock"));
  Deno.chmodSync(dir.at(NAME), 0o777);
  const { apiSocket } = chooseDefaultPaths(0, false, search);
  assert.match(apiSocket, new RegExp(`/${NAME}-\\w+/api.sock$`));
  assert.deepEqual(findDefaultApiSocket(undefined, search), { kind: "found", path: apiSocket });
});

Deno.test("a later run reuses the directory with a random name", async () => {
  await using dir = tempDir();
  Deno.mkdirSync(dir.at(`${NAME}-earlier`), { mode: 0o700 });
  assert.equal(chooseDefaultPaths(0, false, makeSearchPath(dir)).stateDir, dir.at(`${NAME}-earlier/state`));
});

Deno.test("a client prefers base id 0, skips dead supervisors and does not guess between others", async () => {
  await using dir = tempDir();
  const search = makeSearchPath(dir);
  const [zero, one, two] = ["", "base-id-1/", "base-id-2/"].map((part) => dir.at(NAME, `${part}api.sock`));
  const listeners = [zero, one, two].map((path) => listen(path!));
  assert.deepEqual(findDefaultApiSocket(undefined, search), { kind: "found", path: zero });
  assert.deepEqual(findDefaultApiSocket(2, search), { kind: "found", path: two });
  listeners[0]!.close();
  assert.deepEqual(findDefaultApiSocket(undefined, search), { kind: "ambiguous", paths: [one, two] });
  listeners[1]!.close();
  assert.deepEqual(findDefaultApiSocket(undefined, search), { kind: "found", path: two });
  listeners[2]!.close();
});
