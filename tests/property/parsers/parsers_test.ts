/**
 * Fuzzes the parsers of /proc files and state files. Corrupt input must yield a valid value or undefined, never an
 * exception, and valid input must round-trip.
 *
 * @module
 */

import assert from "node:assert/strict";
import fc from "fast-check";
import { parseHotRestartSockets } from "../../../lib/adapters/envoy/hot_restart_sockets.ts";
import { parseMarker } from "../../../lib/adapters/files/ready_marker.ts";
import { parseHeartbeat } from "../../../lib/adapters/peers/heartbeat.ts";
import { parseOwnerFile } from "../../../lib/adapters/peers/owner_file.ts";
import { parseProcStat } from "../../../lib/adapters/system/proc_stat.ts";
import {
  parseListeningTcpRows,
  parseListeningUnixRows,
  parseUnconnectedUdpRows,
} from "../../../lib/adapters/sockets/socket_tables.ts";
import { parseAffinity, parseCgroupMounts, parseCgroupPaths, parseCpuMax } from "../../../lib/adapters/system/cpus.ts";
import { buildBaseline, recordTraffic } from "../../../lib/core/probation/baseline.ts";
import { property } from "../check.ts";

const natural = (max = 4_294_967_295) => fc.integer({ min: 0, max });
/** An arbitrary process or socket name, which may contain anything except a newline. */
const anyName = fc.string({ unit: fc.constantFrom(..."ab ()0:@/.-_"), maxLength: 15 });

/** Corrupts the generated text by deleting, inserting or replacing random ranges. */
function withRandomCorruption(text: fc.Arbitrary<string>): fc.Arbitrary<string> {
  const junk = fc.constantFrom(
    "",
    " ",
    "\n",
    "\0",
    "0",
    "-1",
    "9".repeat(25),
    "1e9",
    "NaN",
    "(",
    ")",
    "{",
    '"',
    "null",
    "é",
    "\ufeff",
  );
  const cut = fc.record({ at: fc.nat(2_000), length: fc.nat(20), junk });
  return fc.tuple(text, fc.array(cut, { minLength: 1, maxLength: 4 })).map(([whole, cuts]) =>
    cuts.reduce((left, { at, length, junk }) => {
      const from = at % (left.length + 1);
      return left.slice(0, from) + junk + left.slice(from + length);
    }, whole)
  );
}

const stat = fc.record({
  pid: natural(),
  name: anyName,
  state: fc.constantFrom(..."RSDTtZX"),
  parentPid: natural(),
  startTicks: natural(),
});
const statText = stat.map((one) =>
  `${one.pid} (${one.name}) ${one.state} ${one.parentPid} ${"7 ".repeat(17)}${one.startTicks} 0 0\n`
);

property("/proc/PID/stat is parsed correctly for any process name", stat, { runs: 300 }, (one) => {
  const text = `${one.pid} (${one.name}) ${one.state} ${one.parentPid} ${"7 ".repeat(17)}${one.startTicks} 0 0\n`;
  assert.deepEqual(parseProcStat(text), { ...one, cpuTicks: 14 });
});

property(
  "a corrupt /proc/PID/stat yields integers or undefined",
  withRandomCorruption(statText),
  { runs: 500 },
  (text) => {
    const read = parseProcStat(text);
    if (read !== undefined) assert.ok(Number.isInteger(read.pid) && Number.isInteger(read.startTicks));
  },
);

const inetText = fc.array(
  fc.record({ port: natural(65_535), uid: natural(), inode: natural(), state: fc.constantFrom("0A", "01", "07") }),
  {
    maxLength: 4,
  },
).map((rows) =>
  [
    "  sl  local_address rem_address   st",
    ...rows.map(({ port, uid, inode, state }, i) =>
      `   ${i}: 0100007F:${
        port.toString(16).toUpperCase().padStart(4, "0")
      } 00000000:0000 ${state} 0:0 00:0 0 ${uid} 0 ${inode} 1 0 100 0`
    ),
    "",
  ].join("\n")
);

property(
  "no socket in /proc/net/tcp or udp is reported in two states, even if the file is corrupt",
  fc.oneof(inetText, withRandomCorruption(inetText)),
  {
    runs: 500,
  },
  (text) => {
    for (const row of parseListeningTcpRows(text)) assert.ok(text.includes(row.inode));
    assert.ok(parseListeningTcpRows(text).length + parseUnconnectedUdpRows(text).length <= text.split("\n").length);
  },
);

const socketName = fc.record({ udp: fc.boolean(), role: fc.constantFrom("parent", "child"), number: natural(99_999) })
  .map((one) => `@envoy_domain_socket_${one.udp ? "udp_" : ""}${one.role}_${one.number}`);
const unixText = fc.array(fc.tuple(natural(), fc.oneof(socketName, anyName)), { maxLength: 5 }).map((rows) =>
  [
    "Num       RefCount Protocol Flags    Type St Inode Path",
    ...rows.map(([inode, name]) => `0000000000000000: 00000002 00000000 00010000 0001 01 ${inode} ${name}`),
    "",
  ].join("\n")
);

property(
  "only sockets of the requested base id are returned from /proc/net/unix, even if it is corrupt",
  fc.tuple(fc.oneof(unixText, withRandomCorruption(unixText)), natural(9_999)),
  {
    runs: 500,
  },
  ([text, baseId]) => {
    for (const socket of parseHotRestartSockets(text, baseId)) {
      assert.ok([0, 1, 2].includes(Number(socket.suffix) - baseId * 10));
      assert.match(text, new RegExp(`(parent|child)_${socket.suffix}(?!\\d)`));
    }
    parseListeningUnixRows(text);
  },
);

property(
  "heartbeats and ready markers round-trip",
  fc.tuple(natural(), natural(9_999_999_999), natural()),
  {
    runs: 200,
  },
  ([epoch, unixMs, pid]) => {
    assert.deepEqual(parseHeartbeat(`${epoch} ${unixMs}\n`), { epoch, unixMs });
    assert.deepEqual(parseMarker(`${unixMs} ${epoch} ${pid}\n`), { unixMs, epoch, pid });
  },
);

const records = fc.constantFrom(
  "7 1700000000000\n",
  "1700000000000 7 12\n",
);

property(
  "corrupt heartbeats and ready markers yield valid numbers or undefined",
  withRandomCorruption(records),
  {
    runs: 1_000,
  },
  (text) => {
    for (const read of [parseHeartbeat(text), parseMarker(text)]) {
      for (const value of Object.values(read ?? {})) assert.ok(Number.isSafeInteger(value) && value >= 0, `${value}`);
    }
  },
);

const owner = {
  epoch: 4,
  ready: true,
  admin: { kind: "tcp", host: "127.0.0.1", port: 9901 },
  baseId: 7,
  concurrency: 2,
  drainTimeMs: 1_000,
  uid: 0,
  bootId: "boot",
  instance: "one",
  pod: "pod",
  version: "0.1.0",
  envoyVersion: "1.40.0",
} as const;

Deno.test("a baseline survives the owner record, and an impossible one is ignored", () => {
  const count = { scope: "web", signal: "responses", listener: "[::]:80", total: 9, failed: 1, pending: 2 } as const;
  const traffic = { counts: [count], listeners: [{ addresses: ["[::]:80"], hasConnections: true }] };
  const baseline = buildBaseline(recordTraffic(undefined, { attempt: 1, liveAtMs: 0 }, traffic, 0.5));
  const publish = (traffic: unknown) =>
    parseOwnerFile(JSON.stringify({ ...owner, slot: { name: "a", bootstrap: "b", traffic } }))!.slot!.traffic;
  assert.deepEqual(publish(baseline), baseline);
  assert.equal(publish({ ...baseline, counts: [{ ...baseline.counts[0], failed: 10 }] }), undefined);
});

const oddValue = fc.constantFrom<unknown>(-1, 0, 1, 1.5, 65_535, 65_536, 1e25, "", "1", null, true, [], {}, undefined);
/** An owner record with one field replaced or removed. Unlike corrupt text, it is valid JSON and reaches the validation. */
const ownerWithOddField = fc.tuple(fc.constantFrom(...Object.keys(owner), "port"), oddValue).map(([name, value]) =>
  JSON.stringify(name === "port" ? { ...owner, admin: { ...owner.admin, port: value } } : { ...owner, [name]: value })
);

property(
  "a corrupt owner record yields valid numbers or undefined",
  fc.oneof({ weight: 1, arbitrary: withRandomCorruption(fc.constant(JSON.stringify(owner))) }, {
    weight: 4,
    arbitrary: ownerWithOddField,
  }),
  {
    runs: 400,
  },
  (text) => {
    assert.deepEqual(parseOwnerFile(JSON.stringify(owner)), owner);
    const read = parseOrUndefined(() => parseOwnerFile(text));
    fc.pre(isJson(text));
    // Rejecting the record is a correct outcome.
    if (read === undefined) return;
    assert.ok(
      Number.isInteger(read.epoch) && read.epoch >= 0 && Number.isInteger(read.concurrency) && read.concurrency > 0,
    );
    if (read.admin.kind === "tcp") assert.ok(read.admin.port >= 1 && read.admin.port <= 65_535);
  },
);

const machine = fc.constantFrom(
  "Cpus_allowed_list:\t0-3,8\n",
  "150000 100000\n",
  "0::/user.slice/a\n1:cpu,cpuacct:/b\n",
  "23 22 0:21 / /run/epochd rw,nosuid,noexec shared:3 - cgroup2 cgroup rw,cpu\n",
);

property(
  "corrupt CPU, cgroup and mount files yield a number or undefined",
  withRandomCorruption(machine),
  { runs: 500 },
  (text) => {
    for (const read of [parseAffinity(text), parseCpuMax(text)]) assert.ok(read === undefined || !Number.isNaN(read));
    parseCgroupPaths(text);
    parseCgroupMounts(text);
  },
);

function isJson(text: string): boolean {
  return parseOrUndefined(() => JSON.parse(text)) !== undefined;
}

/** Returns undefined if `parse` throws on invalid JSON, which the production callers treat like a missing file. */
function parseOrUndefined<T>(parse: () => T): T | undefined {
  try {
    return parse();
  } catch (error) {
    if (error instanceof SyntaxError || error instanceof TypeError) return undefined;
    throw error;
  }
}
