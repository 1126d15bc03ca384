import { deepStrictEqual, match, strictEqual } from "node:assert/strict";
import { AdminSocketVerifier } from "../../../../lib/adapters/sockets/admin_socket_verifier.ts";
import { selectListenersForHost } from "../../../../lib/adapters/sockets/socket_tables.ts";
import { tempDir } from "../../../support/tempdir.ts";
import { until } from "../../../support/until.ts";

const HEAD = "  sl  local_address rem_address   st tx_queue rx_queue tr tm->when retrnsmt   uid  timeout inode";
const admin = { kind: "tcp", host: "127.0.0.1", port: 9901 } as const;

/** Returns a /proc/net/tcp row for a socket that listens on port 9901 (0x26AD). */
const makeListenerRow = (inode: number, uid: number, host = "0100007F") =>
  `   0: ${host}:26AD 00000000:0000 0A 00000000:00000000 00:00000000 00000000  ${uid}        0 ${inode} 1 0 100 0 0 10 0`;

function createFakeProc() {
  const dir = tempDir();
  dir.write("proc/7/fd/.keep", "");
  // The fake Envoy starts with four inherited sockets and a hot restart socket.
  for (const fd of [30, 31, 32, 33]) Deno.symlinkSync(`socket:[${fd}]`, dir.at(`proc/7/fd/${fd}`));
  Deno.symlinkSync("socket:[1]", dir.at("proc/7/fd/3"));
  return {
    procDir: dir.at("proc"),
    setListeners: (...rows: string[]) => dir.write("proc/net/tcp", [HEAD, ...rows, ""].join("\n")),
    openSocketFd: (fd: number, inode: number) => Deno.symlinkSync(`socket:[${inode}]`, dir.at(`proc/7/fd/${fd}`)),
    closeFd: (fd: number) => Deno.removeSync(dir.at(`proc/7/fd/${fd}`)),
    [Symbol.asyncDispose]: () => dir[Symbol.asyncDispose](),
  };
}

Deno.test("Envoy owns the admin address while it holds a file descriptor for the listening socket", async () => {
  await using proc = createFakeProc();
  const holder = new AdminSocketVerifier({ procDir: proc.procDir });
  proc.setListeners(makeListenerRow(100, 65_534));
  proc.openSocketFd(5, 100);
  deepStrictEqual(await holder.checkOwner(admin, 7), { kind: "own", by: "descriptor" });
  proc.closeFd(5);
  const taken = await holder.checkOwner(admin, 7);
  match(taken.kind === "other" ? taken.detail : "", /a process with uid 65534 other than Envoy 7 is listening/);
  proc.setListeners();
  deepStrictEqual(await holder.checkOwner(admin, 7), { kind: "other", detail: "connection refused" });
});

Deno.test("an Envoy with only its inherited sockets has no admin yet, and another listener's uid is reported if that persists", async () => {
  await using proc = createFakeProc();
  const holder = new AdminSocketVerifier({ procDir: proc.procDir });
  proc.closeFd(3);
  proc.setListeners(makeListenerRow(100, 65_534));
  deepStrictEqual(await holder.checkOwner(admin, 7), { kind: "other", detail: "connection refused" });
  await until("the listener's uid is reported", async () => {
    const result = await holder.checkOwner(admin, 7);
    return result.kind === "other" && result.detail.includes("uid 65534");
  });
});

Deno.test("an Envoy socket on another address or port does not prove ownership of the admin address", async () => {
  await using proc = createFakeProc();
  const holder = new AdminSocketVerifier({ procDir: proc.procDir });
  proc.openSocketFd(5, 100);
  proc.setListeners(makeListenerRow(100, 0, "0100000A"), makeListenerRow(101, 65_534));
  strictEqual((await holder.checkOwner(admin, 7)).kind, "other");
  strictEqual((await holder.checkOwner({ ...admin, port: 9902 }, 7)).kind, "other");
});

Deno.test("without a pid, ownership of the admin address is decided by the socket's uid", async () => {
  await using proc = createFakeProc();
  const holder = new AdminSocketVerifier({ procDir: proc.procDir, uids: () => [1000, 0] });
  proc.setListeners(makeListenerRow(100, 1000));
  deepStrictEqual(await holder.checkOwner(admin), { kind: "own", by: "user" });
  proc.setListeners(makeListenerRow(100, 65_534));
  const taken = await holder.checkOwner(admin);
  match(
    taken.kind === "other" ? taken.detail : "",
    /a process with uid 65534 is listening on the admin address, but Envoy runs as uid 1000 or 0/,
  );
});

Deno.test("ownership of the admin address is unknown if /proc/net/tcp is missing", async () => {
  await using proc = createFakeProc();
  strictEqual((await new AdminSocketVerifier({ procDir: proc.procDir }).checkOwner(admin, 7)).kind, "unseen");
});

Deno.test("an admin socket path with two listeners is not trusted in a directory that others can write to", async () => {
  await using dir = tempDir();
  Deno.chmodSync(dir.path, 0o777);
  const at = { kind: "unix", path: dir.at("admin.sock") } as const;
  const holder = new AdminSocketVerifier();
  using _mine = Deno.listen({ transport: "unix", path: at.path });
  deepStrictEqual(await holder.checkOwner(at, Deno.pid), { kind: "own", by: "descriptor" });
  Deno.removeSync(at.path);
  const otherListener = new Deno.Command("python3", {
    args: [
      "-c",
      "import socket,sys\ns=socket.socket(socket.AF_UNIX)\ns.bind(sys.argv[1])\ns.listen()\nprint('up',flush=True)\nsys.stdin.read()",
      at.path,
    ],
    stdin: "piped",
    stdout: "piped",
  }).spawn();
  const reader = otherListener.stdout.getReader();
  await reader.read();
  // Use a new instance, because the first one has cached that this process owns the socket.
  const result = await new AdminSocketVerifier().checkOwner(at, Deno.pid);
  Deno.chmodSync(dir.path, 0o700);
  const inPrivate = await new AdminSocketVerifier().checkOwner(at, Deno.pid);
  await otherListener.stdin.close();
  await reader.cancel();
  await otherListener.status;
  match(result.kind === "other" ? result.detail : result.kind, /another process besides Envoy \d+ is listening/);
  deepStrictEqual(inPrivate, { kind: "own", by: "descriptor" });
});

Deno.test("a replaced admin socket file is not trusted in a directory that others can write to", async (t) => {
  await using dir = tempDir();
  Deno.chmodSync(dir.path, 0o777);
  const at = { kind: "unix", path: dir.at("admin with a blank.sock") } as const;
  const holder = new AdminSocketVerifier();
  using _mine = Deno.listen({ transport: "unix", path: at.path });
  deepStrictEqual(await holder.checkOwner(at, Deno.pid), { kind: "own", by: "descriptor" });
  // The socket still listens under the name that it was bound to, but connections to that path no longer reach it.
  Deno.renameSync(at.path, dir.at("away"));
  using _other = Deno.listen({ transport: "unix", path: dir.at("evil") });
  const gone = await holder.checkOwner(at, Deno.pid);
  strictEqual(gone.kind, "other");
  Deno.symlinkSync(dir.at("evil"), at.path);
  const viaSymlink = await holder.checkOwner(at, Deno.pid);
  match(
    viaSymlink.kind === "other" ? viaSymlink.detail : viaSymlink.kind,
    /is a symbolic link, and other users can write to the socket's directory/,
  );
  await t.step({
    name: "a file that belongs to another user (needs root)",
    ignore: Deno.uid() !== 0,
    async fn() {
      Deno.removeSync(at.path);
      Deno.renameSync(dir.at("evil"), at.path);
      Deno.chownSync(at.path, 65_534, 65_534);
      const theirs = await holder.checkOwner(at, Deno.pid);
      match(theirs.kind === "other" ? theirs.detail : theirs.kind, /belongs to uid 65534/);
    },
  });
});

Deno.test("of several sockets on the admin port, the one that would receive the connection decides ownership", async () => {
  await using proc = createFakeProc();
  proc.openSocketFd(5, 100);
  const holder = new AdminSocketVerifier({ procDir: proc.procDir });
  // Envoy's socket is the IPv6 wildcard, which may accept IPv4 too, but the other socket is a more specific match.
  proc.setListeners(makeListenerRow(100, 0, "0".repeat(32)), makeListenerRow(101, 65_534));
  strictEqual((await holder.checkOwner(admin, 7)).kind, "other");
  strictEqual((await holder.checkOwner({ ...admin, host: "::1" }, 7)).kind, "own");
  proc.setListeners(makeListenerRow(100, 0), makeListenerRow(101, 65_534, "00000000000000000000000001000000"));
  strictEqual((await new AdminSocketVerifier({ procDir: proc.procDir }).checkOwner(admin, 7)).kind, "own");
  strictEqual(
    (await new AdminSocketVerifier({ procDir: proc.procDir }).checkOwner({ ...admin, host: "localhost" }, 7)).kind,
    "other",
  );
});

Deno.test("a connection reaches the exact address first, then its IPv4-mapped form, then a wildcard", () => {
  const [v4, other, any, mapped] = ["0100007F", "0200007F", "00000000", "0000000000000000FFFF00000100007F"] as const;
  const [v6, any6, global] = [
    "00000000000000000000000001000000",
    "0".repeat(32),
    "B80D0120000000000000000005000000",
  ] as const;
  const cases: [string, string[], string[]][] = [
    ["127.0.0.1", [any6, any, other, mapped, v4], [v4]],
    ["127.0.0.1", [any6, any, other, mapped], [mapped]],
    ["127.0.0.1", [any6, any, other], [any]],
    ["127.0.0.1", [any6, other, v6], [any6]],
    ["127.0.0.1", [other, v6], []],
    ["::1", [any, any6, v6], [v6]],
    ["0:0:0:0:0:0:0:1", [v6], [v6]],
    ["::1", [any, any6], [any6]],
    ["::1", [any, v4], []],
    ["2001:db8::5", [global], [global]],
    ["2001:db8::6", [global], []],
    ["localhost", [other, v4, v6], [v4, v6]],
    ["proxy.local", [other, v4], [other, v4]],
  ];
  for (const [host, boundHosts, expected] of cases) {
    deepStrictEqual(
      selectListenersForHost(host, boundHosts.map((host) => ({ host }))).map(({ host }) => host),
      expected,
      `${host} ${boundHosts}`,
    );
  }
});
