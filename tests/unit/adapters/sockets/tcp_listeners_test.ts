// The kernel's two lists of listening sockets have to agree: the proof of who holds an admin rests on either.
import assert from "node:assert/strict";
import type { InetRow } from "../../../../lib/adapters/sockets/socket_tables.ts";
import { listenersBySockDiag, OWN_NET_DIR, tcpListeners } from "../../../../lib/adapters/sockets/tcp_listeners.ts";
import { EACCES, EMFILE, libc } from "../../../../lib/adapters/system/libc.ts";
import { openFileCount } from "../../../support/system/procfs.ts";
import { freePort } from "../../../support/ports.ts";
import { until } from "../../../support/until.ts";

/** The same tables by another path, so they are read as text. */
const TEXT_DIR = "/proc/self/net";
const hasIpv6 = await Deno.readTextFile("/proc/net/if_inet6").then((text) => / lo$/m.test(text), () => false);

/** Both lists may skip or repeat a row while other tests open and close sockets. */
async function whole(count: number, list: () => Promise<InetRow[] | undefined> | InetRow[] | undefined) {
  let rows: InetRow[] = [];
  await until(`${count} sockets are listed`, async () => {
    rows = [...new Map((await list())?.map((row) => [row.inode, row])).values()];
    return rows.length === count;
  });
  return rows.toSorted((one, other) => one.host.localeCompare(other.host));
}

function failSockets(errno: number) {
  const calls = { count: 0 };
  const errnoAt = new Int32Array(Deno.UnsafePointerView.getArrayBuffer(libc().__errno_location()!, 4));
  const socket = () => {
    calls.count++;
    errnoAt[0] = errno;
    return -1;
  };
  Object.assign(libc(), { socket });
  return calls;
}

for (const hostname of ["127.0.0.1", "0.0.0.0", "::1", "::", "::ffff:127.0.0.1"]) {
  const table = hostname.includes(":") ? "tcp6" : "tcp";
  const ignore = table === "tcp6" && !hasIpv6;
  Deno.test(
    `sock_diag: a listener at ${hostname} has the row of net/${table}, its connection none`,
    { ignore },
    async () => {
      const port = freePort();
      using _other = Deno.listen({ hostname, port: freePort() });
      using listener = Deno.listen({ hostname, port });
      using _client = await Deno.connect({ hostname, port });
      using _accepted = await listener.accept();
      assert.deepEqual(listenersBySockDiag(table, port), await whole(1, () => tcpListeners(TEXT_DIR, table, port)));
    },
  );
}

Deno.test("sock_diag: a list of several datagrams is whole, and leaves no descriptor open", async () => {
  const port = freePort();
  const listeners = Array.from(
    { length: 600 },
    (_, at) => Deno.listen({ hostname: `127.1.${at >> 7}.${1 + at % 128}`, port }),
  );
  try {
    const expected = await whole(600, () => tcpListeners(TEXT_DIR, "tcp", port));
    const before = openFileCount(Deno.pid);
    assert.deepEqual(await whole(600, () => listenersBySockDiag("tcp")?.filter((row) => row.port === port)), expected);
    assert.equal(openFileCount(Deno.pid), before);
  } finally {
    for (const listener of listeners) listener.close();
  }
  assert.deepEqual(await tcpListeners(OWN_NET_DIR, "tcp", port), []);
});

Deno.test("sock_diag: a process that was out of descriptors for a moment uses it again", () => {
  const port = freePort();
  using _listener = Deno.listen({ hostname: "127.0.0.1", port });
  const { socket } = libc();
  failSockets(EMFILE);
  assert.equal(listenersBySockDiag("tcp", port), undefined);
  Object.assign(libc(), { socket });
  assert.equal(listenersBySockDiag("tcp", port)?.[0]?.port, port);
});

// The last test of this file: the failure lasts for the process.
Deno.test("tcpListeners: a process that gets no netlink socket reads the table, and does not try again", async () => {
  const port = freePort();
  using _listener = Deno.listen({ hostname: "127.0.0.1", port });
  const expected = listenersBySockDiag("tcp", port);
  const calls = failSockets(EACCES);
  assert.equal(listenersBySockDiag("tcp", port), undefined);
  assert.deepEqual(await whole(1, () => tcpListeners(OWN_NET_DIR, "tcp", port)), expected);
  assert.equal(calls.count, 1);
});
