import { deepStrictEqual, strictEqual } from "node:assert/strict";
import { readListenerPresence } from "../../../../lib/adapters/sockets/listening_sockets.ts";
import { parseListeningTcpRows, readListeningTable } from "../../../../lib/adapters/sockets/socket_tables.ts";
import { freePort } from "../../../support/ports.ts";
import { tempDir } from "../../../support/tempdir.ts";

const tcp = (port: number) => ({ kind: "tcp", host: "127.0.0.1", port } as const);

Deno.test("readListening: this process' own sockets, the admin's and others", async () => {
  const [adminPort, otherPort] = [freePort(), freePort()];
  const traffic = Deno.listen({ hostname: "127.0.0.1", port: otherPort });
  try {
    strictEqual((await readListenerPresence(Deno.pid, tcp(adminPort)))?.admin, false);
    strictEqual((await readListenerPresence(Deno.pid, tcp(adminPort)))?.traffic, true);
    strictEqual((await readListenerPresence(Deno.pid, tcp(otherPort)))?.admin, true);
  } finally {
    traffic.close();
  }
  strictEqual((await readListenerPresence(Deno.pid, tcp(otherPort)))?.admin, false);
});

Deno.test("readListening: an admin on a unix socket", async () => {
  await using dir = tempDir();
  const path = dir.at("admin.sock");
  const listener = Deno.listen({ transport: "unix", path });
  strictEqual((await readListenerPresence(Deno.pid, { kind: "unix", path }))?.admin, true);
  strictEqual((await readListenerPresence(Deno.pid, { kind: "unix", path: dir.at("other") }))?.admin, false);
  listener.close();
});

Deno.test("readListening: a connection, an ended listener and another process' socket don't count", async () => {
  await using dir = tempDir();
  const row = (port: string, state: string, inode: number) =>
    `   0: 0100007F:${port} 00000000:0000 ${state} 00000000:00000000 00:00000000 00000000     0        0 ${inode} 1 0 100 0 0 10 0`;
  const head = "  sl  local_address rem_address   st tx_queue rx_queue tr tm->when retrnsmt   uid  timeout inode";
  // 26ad: 9901.
  dir.write(
    "proc/7/net/tcp",
    [head, row("26AD", "0A", 100), row("1F90", "0A", 101), row("1F90", "01", 102), ""].join("\n"),
  );
  dir.write("proc/7/net/udp", [head, row("1F90", "01", 103), ""].join("\n"));
  dir.write("proc/7/net/unix", "Num RefCount Protocol Flags Type St Inode Path\n");
  Deno.mkdirSync(dir.at("proc/7/fd"));
  const hold = (fd: number, inode: number) => Deno.symlinkSync(`socket:[${inode}]`, dir.at(`proc/7/fd/${fd}`));
  hold(3, 102);
  hold(4, 103);
  const look = () => readListenerPresence(7, tcp(9901), dir.at("proc"));
  deepStrictEqual(await look(), { admin: false, traffic: false });
  hold(5, 101);
  deepStrictEqual(await look(), { admin: false, traffic: true });
  hold(6, 100);
  deepStrictEqual(await look(), { admin: true, traffic: true });
});

Deno.test("readListening: nothing is known of a process that is gone", async () => {
  await using dir = tempDir();
  strictEqual(await readListenerPresence(7, tcp(9901), dir.at("proc")), undefined);
});

Deno.test("readListeningTable: each of 60,000 sockets is found by its port, and no connection behind them is asked for", async () => {
  await using dir = tempDir();
  const row = (i: number, state: string) => {
    const address = `0100007F:${(i % 65_536).toString(16).toUpperCase().padStart(4, "0")}`;
    return `${String(i).padStart(4)}: ${address} 00000000:0000 ${state} 0:0 00:0 0 ${i % 7} 0 ${100_000 + i} 1`.padEnd(
      149,
    ) + "\n";
  };
  const rows = (from: number, to: number, state: string) =>
    Array.from({ length: to - from }, (_, i) => row(from + i, state)).join("");
  // By the square of their number it took minutes.
  const table = dir.write(
    "tcp",
    `  sl  local_address rem_address   st\n${rows(0, 60_000, "0A")}${rows(60_000, 70_000, "01")}`,
  );
  for (const port of [1, 108, 109, 110, 4_711, 59_999]) {
    const found = parseListeningTcpRows(await readListeningTable(table, port));
    // First: to say how 60,000 rows differ takes more memory than there is.
    strictEqual(found.length, 1);
    deepStrictEqual(found, [{ inode: String(100_000 + port), port, host: "0100007F", uid: port % 7 }]);
  }
  strictEqual(parseListeningTcpRows(await readListeningTable(table, 61_000)).length, 0);
  const all = await readListeningTable(table);
  strictEqual(parseListeningTcpRows(all).length, 60_000);
  strictEqual(all.length < Deno.statSync(table).size, true);
});
