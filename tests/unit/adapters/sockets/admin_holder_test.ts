import { deepStrictEqual, match, strictEqual } from "node:assert/strict";
import { AdminSocketVerifier } from "../../../../lib/adapters/sockets/admin_socket_verifier.ts";
import { selectListenersForHost } from "../../../../lib/adapters/sockets/socket_tables.ts";
import { tempDir } from "../../../support/tempdir.ts";
import { until } from "../../../support/until.ts";

const HEAD = "  sl  local_address rem_address   st tx_queue rx_queue tr tm->when retrnsmt   uid  timeout inode";
const admin = { kind: "tcp", host: "127.0.0.1", port: 9901 } as const;

/** A row of a listening socket at port 9901 (26ad). */
const row = (inode: number, uid: number, host = "0100007F") =>
  `   0: ${host}:26AD 00000000:0000 0A 00000000:00000000 00:00000000 00000000  ${uid}        0 ${inode} 1 0 100 0 0 10 0`;

function machine() {
  const dir = tempDir();
  dir.write("proc/7/fd/.keep", "");
  // The socket that it inherits, and a hot restart socket.
  Deno.symlinkSync("socket:[2]", dir.at("proc/7/fd/4"));
  Deno.symlinkSync("socket:[1]", dir.at("proc/7/fd/3"));
  return {
    procDir: dir.at("proc"),
    listens: (...rows: string[]) => dir.write("proc/net/tcp", [HEAD, ...rows, ""].join("\n")),
    hold: (fd: number, inode: number) => Deno.symlinkSync(`socket:[${inode}]`, dir.at(`proc/7/fd/${fd}`)),
    letGo: (fd: number) => Deno.removeSync(dir.at(`proc/7/fd/${fd}`)),
    [Symbol.asyncDispose]: () => dir[Symbol.asyncDispose](),
  };
}

Deno.test("admin holder: an Envoy's own descriptor is the proof, until it is closed", async () => {
  await using here = machine();
  const holder = new AdminSocketVerifier({ procDir: here.procDir });
  here.listens(row(100, 65_534));
  here.hold(5, 100);
  deepStrictEqual(await holder.checkOwner(admin, 7), { kind: "own", by: "descriptor" });
  here.letGo(5);
  const taken = await holder.checkOwner(admin, 7);
  match(taken.kind === "other" ? taken.detail : "", /a process with uid 65534 other than Envoy 7 is listening/);
  here.listens();
  deepStrictEqual(await holder.checkOwner(admin, 7), { kind: "other", detail: "connection refused" });
});

Deno.test("admin holder: an Envoy with only its inherited socket has no admin, and the user that listens is named if that lasts", async () => {
  await using here = machine();
  const holder = new AdminSocketVerifier({ procDir: here.procDir });
  here.letGo(3);
  here.listens(row(100, 65_534));
  deepStrictEqual(await holder.checkOwner(admin, 7), { kind: "other", detail: "connection refused" });
  await until("the user is named", async () => {
    const seen = await holder.checkOwner(admin, 7);
    return seen.kind === "other" && seen.detail.includes("uid 65534");
  });
});

Deno.test("admin holder: a socket of the Envoy at another address or port is no proof", async () => {
  await using here = machine();
  const holder = new AdminSocketVerifier({ procDir: here.procDir });
  here.hold(5, 100);
  here.listens(row(100, 0, "0100000A"), row(101, 65_534));
  strictEqual((await holder.checkOwner(admin, 7)).kind, "other");
  strictEqual((await holder.checkOwner({ ...admin, port: 9902 }, 7)).kind, "other");
});

Deno.test("admin holder: without a process the user of the socket decides", async () => {
  await using here = machine();
  const holder = new AdminSocketVerifier({ procDir: here.procDir, uids: () => [1000, 0] });
  here.listens(row(100, 1000));
  deepStrictEqual(await holder.checkOwner(admin), { kind: "own", by: "user" });
  here.listens(row(100, 65_534));
  const taken = await holder.checkOwner(admin);
  match(
    taken.kind === "other" ? taken.detail : "",
    /a process with uid 65534 is listening on the admin address, but Envoy runs as uid 1000 or 0/,
  );
});

Deno.test("admin holder: where the tables are missing nothing is proven, and nothing is denied", async () => {
  await using here = machine();
  strictEqual((await new AdminSocketVerifier({ procDir: here.procDir }).checkOwner(admin, 7)).kind, "unseen");
});

Deno.test("admin holder: of two listeners on one path in a directory of others, neither is the Envoy's alone", async () => {
  await using dir = tempDir();
  Deno.chmodSync(dir.path, 0o777);
  const at = { kind: "unix", path: dir.at("admin.sock") } as const;
  const holder = new AdminSocketVerifier();
  using _mine = Deno.listen({ transport: "unix", path: at.path });
  deepStrictEqual(await holder.checkOwner(at, Deno.pid), { kind: "own", by: "descriptor" });
  Deno.removeSync(at.path);
  const thief = new Deno.Command("python3", {
    args: [
      "-c",
      "import socket,sys\ns=socket.socket(socket.AF_UNIX)\ns.bind(sys.argv[1])\ns.listen()\nprint('up',flush=True)\nsys.stdin.read()",
      at.path,
    ],
    stdin: "piped",
    stdout: "piped",
  }).spawn();
  const reader = thief.stdout.getReader();
  await reader.read();
  // Another look than the one that has seen its own descriptor: what is proven once is not asked for again.
  const seen = await new AdminSocketVerifier().checkOwner(at, Deno.pid);
  Deno.chmodSync(dir.path, 0o700);
  const inPrivate = await new AdminSocketVerifier().checkOwner(at, Deno.pid);
  await thief.stdin.close();
  await reader.cancel();
  await thief.status;
  match(seen.kind === "other" ? seen.detail : seen.kind, /another process besides Envoy \d+ is listening/);
  deepStrictEqual(inPrivate, { kind: "own", by: "descriptor" });
});

Deno.test("admin holder: a link to another user's socket is not the Envoy's, where others may change the directory", async (t) => {
  await using dir = tempDir();
  Deno.chmodSync(dir.path, 0o777);
  const at = { kind: "unix", path: dir.at("admin with a blank.sock") } as const;
  const holder = new AdminSocketVerifier();
  using _mine = Deno.listen({ transport: "unix", path: at.path });
  deepStrictEqual(await holder.checkOwner(at, Deno.pid), { kind: "own", by: "descriptor" });
  // It still listens, by the name that it was bound to; a connection to the path goes elsewhere.
  Deno.renameSync(at.path, dir.at("away"));
  using _other = Deno.listen({ transport: "unix", path: dir.at("evil") });
  const gone = await holder.checkOwner(at, Deno.pid);
  strictEqual(gone.kind, "other");
  Deno.symlinkSync(dir.at("evil"), at.path);
  const led = await holder.checkOwner(at, Deno.pid);
  match(
    led.kind === "other" ? led.detail : led.kind,
    /is a symbolic link, and other users can write to the socket's directory/,
  );
  await t.step({
    name: "a file of another user (needs root)",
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

Deno.test("admin holder: of a port's sockets the one counts that a connection gets to", async () => {
  await using here = machine();
  here.hold(5, 100);
  const holder = new AdminSocketVerifier({ procDir: here.procDir });
  // The Envoy's takes IPv6, and may take IPv4 too; the other one is nearer.
  here.listens(row(100, 0, "0".repeat(32)), row(101, 65_534));
  strictEqual((await holder.checkOwner(admin, 7)).kind, "other");
  strictEqual((await holder.checkOwner({ ...admin, host: "::1" }, 7)).kind, "own");
  here.listens(row(100, 0), row(101, 65_534, "00000000000000000000000001000000"));
  strictEqual((await new AdminSocketVerifier({ procDir: here.procDir }).checkOwner(admin, 7)).kind, "own");
  strictEqual(
    (await new AdminSocketVerifier({ procDir: here.procDir }).checkOwner({ ...admin, host: "localhost" }, 7)).kind,
    "other",
  );
});

Deno.test("reached: the address itself, its mapped form, then any address of the machine; of a name all", () => {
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
  for (const [host, there, expected] of cases) {
    deepStrictEqual(
      selectListenersForHost(host, there.map((host) => ({ host }))).map(({ host }) => host),
      expected,
      `${host} ${there}`,
    );
  }
});
