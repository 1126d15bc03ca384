import assert from "node:assert/strict";
import {
  checkSocketCanBeCreated,
  ensurePrivateSocketDirectory,
  removeStaleSockets,
  repointSymlink,
} from "../../../lib/api/listeners/socket_path.ts";
import { checkSocketPath, parseSocketLocation, supervisorSocketPath } from "../../../lib/config/api_socket.ts";
import { type TempDir, tempDir } from "../../support/tempdir.ts";
import { existsSync } from "node:fs";

function readMode(path: string): number {
  return Deno.lstatSync(path).mode! & 0o7777;
}

/** Creates a socket file that no process listens on, as a killed supervisor would leave it, and returns its path. */
function createStaleSocket(dir: TempDir, name: string, ageMs: number): string {
  const listener = Deno.listen({ transport: "unix", path: dir.at("bound") });
  Deno.renameSync(dir.at("bound"), dir.at(name));
  listener.close();
  const born = new Date(Date.now() - ageMs);
  Deno.utimeSync(dir.at(name), born, born);
  return dir.at(name);
}

function listFileNames(dir: TempDir): readonly string[] {
  return [...Deno.readDirSync(dir.path)].map(({ name }) => name).sort();
}

Deno.test("per-process API sockets are named after the pid and placed next to the link", () => {
  const paths = parseSocketLocation("/run/epochd/api.sock");
  assert.deepEqual(paths, { directory: "/run/epochd", link: "/run/epochd/api.sock", stem: "api" });
  assert.equal(supervisorSocketPath(paths, 4711, 0), "/run/epochd/api-4711.sock");
  assert.equal(supervisorSocketPath(paths, 4711, 2), "/run/epochd/api-4711-2.sock");
  assert.equal(parseSocketLocation("api.sock").directory, ".");
  assert.equal(parseSocketLocation("/api.sock").directory, "/");
});

Deno.test("a socket path that is too long for the pid suffix is rejected with the excess length", () => {
  const maxDirectoryBytes = 107 - "/api-4194304-9.sock".length;
  assert.equal(checkSocketPath(`/${"d".repeat(maxDirectoryBytes - 1)}/api.sock`), undefined);
  assert.match(
    checkSocketPath(`/${"d".repeat(maxDirectoryBytes)}/api.sock`) ?? "",
    /too long for a unix socket by 1 byte/,
  );
  assert.match(checkSocketPath(`/${"ü".repeat(maxDirectoryBytes / 2)}/api.sock`) ?? "", /too long/);
  assert.match(checkSocketPath("/run/epochd/") ?? "", /directory/);
});

Deno.test("the socket directory is created with mode 0700", async () => {
  await using dir = tempDir();
  assert.equal(ensurePrivateSocketDirectory(parseSocketLocation(dir.at("a", "b", "api.sock"))), undefined);
  assert.equal(readMode(dir.at("a", "b")), 0o700);
});

Deno.test("a socket directory that others can write to is rejected and not modified", async () => {
  await using dir = tempDir();
  for (const wrong of [0o770, 0o707, 0o1777]) {
    Deno.chmodSync(dir.path, wrong);
    const problem = ensurePrivateSocketDirectory(parseSocketLocation(dir.at("api.sock"))) ?? "";
    assert.match(problem, /is writable by other users: expected 0700$/);
    assert.ok(problem.includes(wrong.toString(8).padStart(4, "0")), problem);
    assert.equal(readMode(dir.path), wrong);
  }
  Deno.chmodSync(dir.path, 0o755);
  assert.equal(ensurePrivateSocketDirectory(parseSocketLocation(dir.at("api.sock"))), undefined);
});

Deno.test("a socket directory that belongs to another user is rejected", async () => {
  await using dir = tempDir();
  let directory = "/usr";
  // /usr belongs to root. When the test itself runs as root, it chowns a temporary directory to another user instead.
  if (Deno.uid() === 0) {
    directory = dir.path;
    Deno.chownSync(directory, 65_534, 65_534);
  }
  const problem = ensurePrivateSocketDirectory(parseSocketLocation(`${directory}/api.sock`)) ?? "";
  assert.match(problem, /belongs to uid \d+ and epochd runs as \d+/);
});

Deno.test("a socket directory whose parent others can write to is rejected", async () => {
  await using dir = tempDir();
  Deno.mkdirSync(dir.at("open/own"), { recursive: true, mode: 0o700 });
  Deno.chmodSync(dir.at("open"), 0o777);
  const problem = ensurePrivateSocketDirectory(parseSocketLocation(dir.at("open/own/api.sock"))) ?? "";
  assert.match(problem, /\/open has mode 0777, others may write to it/);
});

Deno.test("a socket directory that is a regular file is rejected", async () => {
  await using dir = tempDir();
  dir.write("file", "");
  assert.match(ensurePrivateSocketDirectory(parseSocketLocation(dir.at("file", "api.sock"))) ?? "", /cannot use/);
});

Deno.test("the socket link is created and can be repointed to another socket", async () => {
  await using dir = tempDir();
  const paths = parseSocketLocation(dir.at("api.sock"));
  assert.equal(repointSymlink(paths, dir.at("api-1.sock")), undefined);
  assert.equal(Deno.readLinkSync(paths.link), "api-1.sock");
  assert.equal(repointSymlink(paths, dir.at("api-2.sock")), undefined);
  assert.equal(Deno.readLinkSync(paths.link), "api-2.sock");
  assert.deepEqual(listFileNames(dir), ["api.sock"]);
});

Deno.test("the socket link never replaces a regular file", async () => {
  await using dir = tempDir();
  const paths = parseSocketLocation(dir.write("api.sock", "precious"));
  assert.match(repointSymlink(paths, dir.at("api-1.sock")) ?? "", /exists and is not a symlink created by epochd/);
  assert.equal(Deno.readTextFileSync(paths.link), "precious");
});

Deno.test("only the stale sockets of exited supervisors are removed", async () => {
  await using dir = tempDir();
  const paths = parseSocketLocation(dir.at("api.sock"));
  createStaleSocket(dir, "api-1.sock", 60_000);
  createStaleSocket(dir, "api-2.sock", 0);
  createStaleSocket(dir, "other-1.sock", 60_000);
  dir.write("api-3.sock", "a file");
  const active = Deno.listen({ transport: "unix", path: dir.at("api-4.sock") });
  Deno.utimeSync(dir.at("api-4.sock"), 0, 0);
  try {
    const accepted = active.accept();
    await removeStaleSockets(paths);
    assert.equal(existsSync(dir.at("api-1.sock")), false);
    (await accepted).close();
    assert.deepEqual(listFileNames(dir), ["api-2.sock", "api-3.sock", "api-4.sock", "other-1.sock"]);
  } finally {
    active.close();
  }
});

Deno.test("the socket check explains why a path is unusable and leaves no files behind", async () => {
  await using dir = tempDir();
  assert.equal(checkSocketCanBeCreated(dir.at("run", "api.sock")), undefined);
  assert.deepEqual([...Deno.readDirSync(dir.at("run"))], []);
  dir.write("file.sock", "precious");
  assert.match(checkSocketCanBeCreated(dir.at("file.sock")) ?? "", /exists and is not a symlink created by epochd/);
  assert.match(checkSocketCanBeCreated(dir.at("file.sock", "api.sock")) ?? "", /cannot use .*file\.sock: /);
  Deno.mkdirSync(dir.at("open"));
  Deno.chmodSync(dir.at("open"), 0o777);
  assert.match(checkSocketCanBeCreated(dir.at("open", "api.sock")) ?? "", /is writable by other users/);
  assert.match(checkSocketCanBeCreated(dir.at("d".repeat(100), "api.sock")) ?? "", /too long for a unix socket/);
  const expected = Deno.uid() === 0 ? /cannot bind \/proc\/api-\d+\.sock: / : /\/proc belongs to uid 0/;
  assert.match(checkSocketCanBeCreated("/proc/api.sock") ?? "", expected);
  const other = Deno.listen({
    transport: "unix",
    path: supervisorSocketPath(parseSocketLocation(dir.at("api.sock")), Deno.pid, 0),
  });
  assert.equal(checkSocketCanBeCreated(dir.at("api.sock")), undefined);
  assert.deepEqual(listFileNames(dir), [`api-${Deno.pid}.sock`, "file.sock", "open", "run"]);
  other.close();
});
