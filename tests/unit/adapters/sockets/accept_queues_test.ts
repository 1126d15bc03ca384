import assert from "node:assert/strict";
import { AcceptQueues, createQueueSource } from "../../../../lib/adapters/sockets/accept_queues.ts";
import { queryTcpListeners } from "../../../../lib/adapters/sockets/sock_diag.ts";
import { readTcpListeners } from "../../../../lib/adapters/sockets/socket_tables.ts";
import { until } from "../../../support/until.ts";

/**
 * Polls one listener once a second, and returns the last stall. A poll is written as the length of each socket's queue,
 * followed by a letter for each waiting connection that the kernel lists.
 */
async function findStall(polls: string, ownInodes = ["0", "1"]): Promise<string> {
  let [lengths, peers] = ["", ""];
  const queues = new AcceptQueues({
    listListeners: () =>
      Promise.resolve(
        [...lengths].map((n, at) => ({ host: "00000000", port: 80, uid: 0, inode: `${at}`, queued: +n })),
      ),
    listWaiting: () => Promise.resolve([...peers].map((peer) => ({ host: "0100007F", port: 80, peer }))),
    listOwnInodes: () => new Set(ownInodes),
  });
  let stall;
  for (const [second, poll] of polls.split(" ").entries()) {
    [lengths, peers] = [poll.replace(/\D/g, ""), poll.replace(/\d/g, "")];
    stall = await queues.poll(second * 1_000);
  }
  return stall === undefined ? "none" : `${stall.kind} ${stall.forMs}`;
}

for (
  const [name, polls, expected] of [
    ["a connection that keeps waiting is a stall of its listener", "1a 1a 1a", "listener 2000"],
    ["a listener's stall begins when its last socket has a queue", "10a 10a 11ab 11ab 21abc", "listener 2000"],
    ["a queue on one of two sockets is a lesser stall", "10a 20ab 20ab", "sockets 2000"],
    ["a queue that shrinks is no stall", "2ab 2ab 2ab 1b", "none"],
    ["a full queue whose connections are accepted is no stall", "2ab 2bc 2cd", "none"],
    ["a growing queue whose connections are accepted is no stall", "1a 2bc 3cde", "none"],
    ["a connection that its client resets does not count as accepted", "1a 2b 3c 3 3", "listener 4000"],
    ["a row that the kernel skips once does not end a stall", "2ab 2ab 2a 2ab", "listener 3000"],
    ["a queue whose connections are never visible is a lesser stall", "2 2 2 2", "sockets 3000"],
  ] as const
) Deno.test(name, async () => assert.equal(await findStall(polls), expected));

Deno.test("the queue of another process is no stall", async () => {
  assert.equal(await findStall("1a 1a 1a", []), "none");
});

for (const [hostname, table] of [["127.0.0.1", "tcp"], ["::ffff:127.0.0.1", "tcp6"]] as const) {
  const ignore = await readTcpListeners("/proc/net", table) === undefined;
  Deno.test(`the kernel shows a ${table} connection until it is accepted`, { ignore }, async () => {
    using listener = Deno.listen({ hostname, port: 0 });
    const { port } = listener.addr;
    const source = createQueueSource(Deno.pid);
    const isWaiting = async () => (await source.listWaiting()).some((one) => one.port === port);
    using _client = await Deno.connect({ hostname: "127.0.0.1", port });
    await until("the connection waits", isWaiting);
    const row = await until("/proc lists it", async () => (await readTcpListeners("/proc/net", table, port))?.[0]);
    assert.equal(row.queued, 1);
    // A kernel may lack sock_diag.
    const queried = queryTcpListeners(table);
    if (queried !== undefined) assert.deepEqual(queried.find(({ inode }) => inode === row.inode), row);
    using _accepted = await listener.accept();
    assert.equal(await isWaiting(), false);
  });
}
