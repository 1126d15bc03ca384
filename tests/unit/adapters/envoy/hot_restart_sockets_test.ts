import { deepStrictEqual } from "node:assert/strict";
import {
  findSocketOwnerPids,
  parseHotRestartSockets,
  readHotRestartSockets,
} from "../../../../lib/adapters/envoy/hot_restart_sockets.ts";
import { tempDir } from "../../../support/tempdir.ts";

function makeProcNetUnixLine(name: string, inode = 12956): string {
  return `000000003864b804: 00000002 00000000 00000000 0002 01 ${inode} ${name}`;
}

const padAbstractName = (name: string) => `@${name}`.padEnd(108, "@");

function listSuffixes(text: string, baseId: number): string[] {
  return parseHotRestartSockets(text, baseId).map(({ suffix }) => suffix);
}

Deno.test("an epoch's four hot restart sockets are parsed from /proc/net/unix despite name padding", () => {
  const text = [
    "Num       RefCount Protocol Flags    Type St Inode Path",
    makeProcNetUnixLine(padAbstractName("envoy_domain_socket_child_7711"), 1),
    makeProcNetUnixLine(padAbstractName("envoy_domain_socket_udp_parent_7711"), 2),
    makeProcNetUnixLine(padAbstractName("envoy_domain_socket_udp_child_7711"), 3),
    makeProcNetUnixLine(padAbstractName("envoy_domain_socket_parent_7711"), 4),
    makeProcNetUnixLine("/run/other.sock"),
    "",
  ].join("\n");
  deepStrictEqual(listSuffixes(text, 771), ["7711", "7711", "7711", "7711"]);
  deepStrictEqual(parseHotRestartSockets(text, 771).map(({ inode }) => inode), [1, 2, 3, 4]);
});

Deno.test("hot restart sockets of another base id are ignored", () => {
  const text = ["77100", "771", "17710", "7713", "7719", "7720", "7709"].map((id) =>
    makeProcNetUnixLine(padAbstractName(`envoy_domain_socket_parent_${id}`))
  ).join("\n");
  deepStrictEqual(listSuffixes(text, 771), []);
  deepStrictEqual(listSuffixes(text, 7710), ["77100"]);
});

Deno.test("base id 0 uses the socket numbers 0 to 2", () => {
  const text = ["0", "2", "3", "10"].map((id) =>
    makeProcNetUnixLine(padAbstractName(`envoy_domain_socket_parent_${id}`))
  ).join("\n");
  deepStrictEqual(listSuffixes(text, 0), ["0", "2"]);
  deepStrictEqual(listSuffixes(text, 1), ["10"]);
});

Deno.test("socket numbers from 2^31 up are sign-extended to 64 bits in hot restart socket names", () => {
  // These are the names that Envoy 1.40.0 uses for --base-id 262729538, followed by the boundary cases.
  const cases = [
    [262_729_538, ["18446744072041879700", "18446744072041879701"]],
    [214_748_364, ["2147483640", "2147483642"]],
    [214_748_365, ["18446744071562067970"]],
    [429_496_728, ["18446744073709551600", "18446744073709551602"]],
  ] as const;
  for (const [baseId, suffixes] of cases) {
    const lines = suffixes.map((suffix) =>
      makeProcNetUnixLine(padAbstractName(`envoy_domain_socket_parent_${suffix}`))
    );
    deepStrictEqual(listSuffixes(lines.join("\n"), baseId), suffixes);
  }
});

Deno.test("a socket number from 2^31 up does not match without sign extension", () => {
  deepStrictEqual(
    listSuffixes(makeProcNetUnixLine(padAbstractName("envoy_domain_socket_parent_2627295380")), 262_729_538),
    [],
  );
});

Deno.test("socket names that only resemble hot restart sockets are ignored", () => {
  const others = [
    "@envoy_domain_socket_parent_70x",
    "@my_envoy_domain_socket_parent_70",
    "envoy_domain_socket_parent_70",
  ];
  deepStrictEqual(listSuffixes(others.map((name) => makeProcNetUnixLine(name)).join("\n"), 7), []);
  deepStrictEqual(listSuffixes(makeProcNetUnixLine("@envoy_domain_socket_parent_70"), 7), ["70"]);
});

Deno.test("the process that holds a socket is found by the socket's inode", async () => {
  using listener = Deno.listen({ hostname: "127.0.0.1", port: 0 });
  const local = `:${listener.addr.port.toString(16).toUpperCase().padStart(4, "0")}`;
  const rows = Deno.readTextFileSync("/proc/net/tcp").split("\n").map((row) => row.trim().split(/\s+/));
  const inode = Number(rows.find((fields) => fields[1]?.endsWith(local))?.[9]);
  deepStrictEqual(await findSocketOwnerPids([{ inode }]), [Deno.pid]);
  deepStrictEqual(await findSocketOwnerPids([{ inode: 1 }]), []);
});

Deno.test("hot restart sockets can be read from the real /proc", async () => {
  deepStrictEqual(await readHotRestartSockets(399_999_999), []);
});

Deno.test("other processes are not scanned if the likely ones hold all the sockets", async () => {
  await using dir = tempDir();
  for (const [pid, fd, inode] of [[7, 3, 100], [7, 4, 101], [8, 3, 100], [9, 5, 102]]) {
    Deno.mkdirSync(dir.at(`proc/${pid}/fd`), { recursive: true });
    Deno.symlinkSync(`socket:[${inode}]`, dir.at(`proc/${pid}/fd/${fd}`));
  }
  const findHolderPids = (inodes: number[], likely?: number[]) =>
    findSocketOwnerPids(inodes.map((inode) => ({ inode })), dir.at("proc"), likely);
  deepStrictEqual(await findHolderPids([100, 101]), [7, 8]);
  deepStrictEqual(await findHolderPids([100, 101], [7]), [7]);
  deepStrictEqual(await findHolderPids([100, 102], [7, 4_711]), [7, 8, 9]);
});
