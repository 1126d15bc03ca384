import { deepStrictEqual, strictEqual } from "node:assert/strict";
import { findTrafficListener } from "../../../../lib/adapters/sockets/listening_sockets.ts";
import { parseListeningTcpRows, readListeningTable } from "../../../../lib/adapters/sockets/socket_tables.ts";
import { tempDir } from "../../../support/tempdir.ts";

const admin = { kind: "unix", path: "/run/admin", epoch: 1 } as const;

Deno.test("the private admin, connected sockets and other processes' listeners do not count as listening", async () => {
  await using dir = tempDir();
  const row = (port: string, state: string, inode: number) =>
    `   0: 0100007F:${port} 00000000:0000 ${state} 00000000:00000000 00:00000000 00000000     0        0 ${inode} 1 0 100 0 0 10 0`;
  const head = "  sl  local_address rem_address   st tx_queue rx_queue tr tm->when retrnsmt   uid  timeout inode";
  dir.write(
    "proc/7/net/tcp",
    [head, row("1F90", "0A", 101), row("1F90", "01", 102), ""].join("\n"),
  );
  dir.write("proc/7/net/udp", [head, row("1F90", "01", 103), ""].join("\n"));
  dir.write(
    "proc/7/net/unix",
    "Num RefCount Protocol Flags Type St Inode Path\n0: 2 0 00010000 0001 01 100 /run/admin\n",
  );
  Deno.mkdirSync(dir.at("proc/7/fd"));
  const openSocketFd = (fd: number, inode: number) => Deno.symlinkSync(`socket:[${inode}]`, dir.at(`proc/7/fd/${fd}`));
  openSocketFd(3, 102);
  openSocketFd(4, 103);
  const readFakeListening = () => findTrafficListener(7, admin, dir.at("proc"));
  openSocketFd(6, 100);
  strictEqual(await readFakeListening(), "none");
  openSocketFd(5, 101);
  deepStrictEqual(await readFakeListening(), { path: dir.at("proc/7/fd/5"), target: "socket:[101]" });
});

Deno.test("the listening sockets of a process that has exited are unknown", async () => {
  await using dir = tempDir();
  strictEqual(await findTrafficListener(7, admin, dir.at("proc")), undefined);
});

Deno.test("listeners are found by port among 60,000 sockets, without reading the connections that follow them", async () => {
  await using dir = tempDir();
  const row = (i: number, state: string) => {
    const address = `0100007F:${(i % 65_536).toString(16).toUpperCase().padStart(4, "0")}`;
    return `${String(i).padStart(4)}: ${address} 00000000:0000 ${state} 0:0 00:0 0 ${i % 7} 0 ${100_000 + i} 1`.padEnd(
      149,
    ) + "\n";
  };
  const rows = (from: number, to: number, state: string) =>
    Array.from({ length: to - from }, (_, i) => row(from + i, state)).join("");
  // Regression test: the lookup was quadratic in the number of sockets and took minutes.
  const table = dir.write(
    "tcp",
    `  sl  local_address rem_address   st\n${rows(0, 60_000, "0A")}${rows(60_000, 70_000, "01")}`,
  );
  for (const port of [1, 108, 109, 110, 4_711, 59_999]) {
    const found = parseListeningTcpRows(await readListeningTable(table, port));
    // Check the length first, because the assertion diff of 60,000 rows would exhaust memory.
    strictEqual(found.length, 1);
    deepStrictEqual(found, [{ inode: String(100_000 + port), port, host: "0100007F", uid: port % 7, queued: 0 }]);
  }
  strictEqual(parseListeningTcpRows(await readListeningTable(table, 61_000)).length, 0);
  const all = await readListeningTable(table);
  strictEqual(parseListeningTcpRows(all).length, 60_000);
  strictEqual(all.length < Deno.statSync(table).size, true);
});
