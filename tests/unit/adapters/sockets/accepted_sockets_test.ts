import { strictEqual } from "node:assert/strict";
import { readAcceptedSockets } from "../../../../lib/adapters/sockets/listening_sockets.ts";
import type { AdminAddress } from "../../../../lib/core/model/epoch.ts";
import { tempDir } from "../../../support/tempdir.ts";

const ADMIN = { kind: "tcp", host: "127.0.0.1", port: 9901 } as const;
const TCP = "  sl  local_address rem_address   st tx_queue rx_queue tr tm->when retrnsmt   uid  timeout inode";
const UNIX = "Num       RefCount Protocol Flags    Type St Inode Path";
const makeTcpRow = (port: number, state: string, inode: number) =>
  `   0: 0100007F:${port.toString(16).toUpperCase().padStart(4, "0")} 0100007F:1F90 ${state} 00000000:00000000 ` +
  `00:00000000 00000000     0        0 ${inode} 1 0 100 0 0 10 0`;

async function countAcceptedConnections(pid: number, admin: AdminAddress, procDir: string, ports: number[] = []) {
  return (await readAcceptedSockets(pid, admin, ports, procDir))?.count;
}

Deno.test("a process's accepted connections are counted in any TCP state, excluding upstream and admin connections", async () => {
  await using dir = tempDir();
  const procDir = dir.at("proc");
  const rows = [
    makeTcpRow(40_000, "0A", 1),
    // Two connections accepted on port 40000, one of them half closed, then an outgoing one from an ephemeral port.
    makeTcpRow(40_000, "01", 2),
    makeTcpRow(40_000, "08", 3),
    makeTcpRow(50_000, "01", 4),
    // Nothing listens on 443 any more, but it is not an ephemeral port, so these were accepted.
    makeTcpRow(443, "01", 5),
    // The kernel repeated this row.
    makeTcpRow(443, "01", 5),
    makeTcpRow(443, "01", 6),
    // A scraper's connection to the admin port.
    makeTcpRow(9901, "01", 7),
  ];
  dir.write("proc/7/net/tcp", [TCP, ...rows, ""].join("\n"));
  const unix = [
    "ffff: 00000002 00000000 00010000 0001 01 10 /run/listener",
    "ffff: 00000003 00000000 00000000 0001 03 11 /run/listener",
    "ffff: 00000003 00000000 00000000 0001 03 12",
    "ffff: 00000002 00000000 00000000 0002 01 13 /run/hot_restart",
  ];
  dir.write("proc/7/net/unix", [UNIX, ...unix, ""].join("\n"));
  dir.write("proc/sys/net/ipv4/ip_local_port_range", "32768\t60999\n");
  Deno.mkdirSync(dir.at("proc/7/fd"));
  strictEqual(await countAcceptedConnections(7, ADMIN, procDir), 0);
  for (const inode of [1, 2, 3, 4, 5, 7, 10, 11, 12, 13]) {
    Deno.symlinkSync(`socket:[${inode}]`, dir.at(`proc/7/fd/${inode}`));
  }
  strictEqual(await countAcceptedConnections(7, ADMIN, procDir), 4);
  strictEqual(await countAcceptedConnections(7, { kind: "unix", path: "/run/listener" }, procDir), 4);
  // Port 50000 belongs to a listener that has been closed.
  strictEqual(await countAcceptedConnections(7, ADMIN, procDir, [50_000]), 5);
  // If the ephemeral port range is unknown, no connection is treated as outgoing.
  Deno.removeSync(dir.at("proc/sys/net/ipv4/ip_local_port_range"));
  strictEqual(await countAcceptedConnections(7, ADMIN, procDir), 5);
});

Deno.test("the accepted connection count is unknown without /proc/net/tcp or if the process has exited", async () => {
  await using dir = tempDir();
  dir.write("proc/7/net/unix", `${UNIX}\n`);
  Deno.mkdirSync(dir.at("proc/7/fd"));
  strictEqual(await countAcceptedConnections(7, ADMIN, dir.at("proc")), undefined);
  strictEqual(await countAcceptedConnections(8, ADMIN, dir.at("proc")), undefined);
});

Deno.test("a TIME_WAIT socket on a listener's port counts as just closed for 500 ms", async () => {
  await using dir = tempDir();
  dir.write("proc/7/net/unix", `${UNIX}\n`);
  Deno.mkdirSync(dir.at("proc/7/fd"));
  Deno.symlinkSync("socket:[1]", dir.at("proc/7/fd/3"));
  for (const [ageMs, expected] of [[0, true], [490, true], [500, false], [30_000, false]] as const) {
    const ticksLeft = ((60_000 - ageMs) / 10).toString(16).toUpperCase().padStart(8, "0");
    const closed = makeTcpRow(443, "06", 0).replace(" 00:00000000 ", ` 03:${ticksLeft} `);
    dir.write("proc/7/net/tcp", [TCP, makeTcpRow(443, "0A", 1), closed, ""].join("\n"));
    strictEqual((await readAcceptedSockets(7, ADMIN, [], dir.at("proc")))?.hasJustClosedOne, expected, `${ageMs} ms`);
  }
});
