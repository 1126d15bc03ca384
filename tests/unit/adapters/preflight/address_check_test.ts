import { createSocket } from "node:dgram";
import { match, strictEqual } from "node:assert/strict";
import { checkAddressesBindable } from "../../../../lib/adapters/preflight/address_check.ts";
import type { StaticAddress } from "../../../../lib/adapters/bootstrap/static_addresses.ts";
import { readHotRestartSockets } from "../../../../lib/adapters/envoy/hot_restart_sockets.ts";
import { freeBaseId } from "../../../support/envoy/base_ids.ts";
import { freePort } from "../../../support/ports.ts";
import { tempDir } from "../../../support/tempdir.ts";

type Inet = Extract<StaticAddress["socket"], { kind: "inet" }>;

const baseId = freeBaseId();
const inet = { kind: "inet", protocol: "tcp", reusePort: true, takesIpv4: false, isAnywhere: false } as const;

async function checkListenerAddress(
  socket: Omit<Inet, keyof typeof inet> & Partial<Inet>,
): Promise<string | undefined> {
  const found = await checkAddressesBindable([{ of: "listener a", socket: { ...inet, ...socket } }], {
    sockets: () => readHotRestartSockets(baseId),
  });
  return found && `${found.name}: ${found.detail}`;
}

Deno.test("a TCP address that overlaps a socket without SO_REUSEPORT is reported as in use, with the process", async () => {
  using alone = Deno.listen({ hostname: "127.0.0.1", port: 0 });
  match(
    await checkListenerAddress({ host: "127.0.0.1", port: alone.addr.port }) ?? "",
    /^address_in_use: .*process \d+ \(deno\)/,
  );
  match(
    await checkListenerAddress({ host: "::", port: alone.addr.port, takesIpv4: true }) ?? "",
    /^address_in_use: bind tcp \[::\]:/,
  );
  // An IPv6 wildcard without ipv4_compat does not overlap IPv4 addresses.
  strictEqual(await checkListenerAddress({ host: "::", port: alone.addr.port }), undefined);
  strictEqual(await checkListenerAddress({ host: "127.0.0.2", port: alone.addr.port }), undefined);
});

Deno.test("a UDP port that cannot be shared is reported as in use, and the check does not disturb its owner", async () => {
  const port = freePort();
  await using stack = new AsyncDisposableStack();
  const socket = createSocket("udp4");
  stack.defer(() => new Promise<void>((closed) => socket.close(closed)));
  await new Promise<void>((bound) => socket.bind(port, "127.0.0.1", bound));
  const udp = { protocol: "udp", host: "127.0.0.1", port } as const;
  match(
    await checkListenerAddress({ ...udp, reusePort: false }) ?? "",
    /^address_in_use: bind udp .*process \d+ \(deno\)/,
  );
  // epochd cannot tell whether the owner set SO_REUSEPORT, so it leaves this case to Envoy.
  strictEqual(await checkListenerAddress(udp), undefined);
  const received = new Promise<Uint8Array>((got) => socket.once("message", got));
  socket.send(new Uint8Array([7]), port, "127.0.0.1");
  strictEqual((await received)[0], 7);
});

Deno.test("an address that is on no interface is unavailable unless freebind is set", async () => {
  const socket = { host: "192.0.2.1", port: freePort() };
  match(await checkListenerAddress(socket) ?? "", /^address_unavailable: .*this machine does not have the address$/);
  strictEqual(await checkListenerAddress({ ...socket, isAnywhere: true }), undefined);
  // Host names are not checked, because Envoy rejects them itself.
  strictEqual(await checkListenerAddress({ host: "example.test", port: 80 }), undefined);
});

Deno.test("a socket that moves between two Envoys of the same base id during the check is not reported as in use", async () => {
  await using dir = tempDir();
  using alone = Deno.listen({ hostname: "127.0.0.1", port: 0 });
  const { port } = alone.addr;
  dir.write("proc/net/unix", `0: 2 0 0 0002 01 55 @envoy_domain_socket_parent_${baseId * 10}\n`);
  Deno.mkdirSync(dir.at("proc/7/fd"), { recursive: true });
  for (const inode of [55, 101]) Deno.symlinkSync(`socket:[${inode}]`, dir.at(`proc/7/fd/${inode}`));
  let reads = 0;
  const pids = () => {
    // The first read finds the socket that the old Envoy has just closed, and the second finds the new Envoy's.
    const inode = reads++ === 0 ? 100 : 101;
    const address = `0100007F:${port.toString(16).toUpperCase().padStart(4, "0")}`;
    dir.write("proc/net/tcp", `  sl\n   0: ${address} 00000000:0000 0A 0:0 00:0 0 0 0 ${inode} 1\n`);
    return [];
  };
  const socket = { ...inet, host: "127.0.0.1", port };
  strictEqual(
    await checkAddressesBindable([{ of: "admin", socket }], {
      sockets: () => readHotRestartSockets(baseId, { procDir: dir.at("proc") }),
      procDir: dir.at("proc"),
      pids,
    }),
    undefined,
  );
  strictEqual(reads, 2);
});
