import { deepStrictEqual, match, strictEqual } from "node:assert/strict";
import { findUntrustedAdminOwner } from "../../../../lib/adapters/sockets/admin_owner.ts";
import { selectListenersForHost } from "../../../../lib/adapters/sockets/socket_tables.ts";
import { tempDir } from "../../../support/tempdir.ts";

const HEAD = "  sl  local_address rem_address   st tx_queue rx_queue tr tm->when retrnsmt   uid  timeout inode";
const admin = { kind: "tcp", host: "127.0.0.1", port: 9901 } as const;

/** Returns a /proc/net/tcp row for a socket that listens on port 9901 (0x26AD). */
const makeListenerRow = (inode: number, uid: number, host = "0100007F") =>
  `   0: ${host}:26AD 00000000:0000 0A 00000000:00000000 00:00000000 00000000  ${uid}        0 ${inode} 1 0 100 0 0 10 0`;

Deno.test("the user whose socket would receive a connection to the admin address must be trusted", async () => {
  await using dir = tempDir();
  const findOwner = (...rows: string[]) => {
    dir.write("tcp", [HEAD, ...rows, ""].join("\n"));
    return findUntrustedAdminOwner(admin, [1000, 0], dir.path);
  };
  strictEqual(await findUntrustedAdminOwner(admin, [1000, 0], dir.path), undefined);
  strictEqual(await findOwner(), undefined);
  strictEqual(await findOwner(makeListenerRow(100, 1000), makeListenerRow(101, 65_534, "00000000")), undefined);
  strictEqual(
    await findOwner(makeListenerRow(100, 1000, "00000000"), makeListenerRow(101, 65_534)),
    "the admin address belongs to uid 65534, but Envoy runs as uid 1000 or 0",
  );
});

Deno.test("the owner of an admin socket file must be trusted", async () => {
  await using dir = tempDir();
  const [at, uid] = [{ kind: "unix", path: dir.at("admin.sock") } as const, Deno.uid()!];
  using _listener = Deno.listen({ transport: "unix", path: at.path });
  strictEqual(await findUntrustedAdminOwner(at, [uid]), undefined);
  match(String(await findUntrustedAdminOwner(at, [uid + 1])), new RegExp(`belongs to uid ${uid},`));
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
