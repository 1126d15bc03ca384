import assert from "node:assert/strict";
import { readHotRestartSockets } from "../../../../lib/adapters/envoy/hot_restart_sockets.ts";
import { BaseIdReservation } from "../../../../lib/adapters/relay/base_id_reservation.ts";
import {
  ABSTRACT_SOCKET_PATH,
  EpochDirectories,
  getSocketName,
  numberForeignEpochs,
} from "../../../../lib/adapters/relay/epoch_directories.ts";
import { SOCK_DGRAM } from "../../../../lib/adapters/system/libc.ts";
import { freeBaseId, listHotRestartSockets } from "../../../support/envoy/base_ids.ts";
import { UnixSocket } from "../../../support/system/unix_socket.ts";
import { tempDir } from "../../../support/tempdir.ts";

function bindParentSocket(socketPath: string, baseId: number, epoch: number): UnixSocket {
  return UnixSocket.bind(getSocketName(socketPath, "parent", baseId, epoch), SOCK_DGRAM);
}

Deno.test("foreign Envoys get the epochs with their socket indexes that are closest to the reported one", () => {
  const cases: [number[], number | undefined, number[]][] = [
    [[], 5, []],
    [[2], undefined, [2]],
    [[1], 7, [7]],
    // The report may be one handoff behind, or come from a successor that has died.
    [[2], 7, [8]],
    [[0], 7, [6]],
    [[2], 0, [2]],
    [[0, 1], 6, [7, 6]],
    [[0, 2], 9, [9, 8]],
    [[0, 2], undefined, [3, 2]],
  ];
  for (const [indexes, reported, epochs] of cases) assert.deepEqual(numberForeignEpochs(indexes, reported), epochs);
});

Deno.test("an epoch is running while its socket is bound, and its directory is removed afterwards", async () => {
  await using dir = tempDir();
  const baseId = freeBaseId();
  const directories = new EpochDirectories(dir.path, baseId);
  const [old, next] = [directories.create(9), directories.create(12)];
  using _next = bindParentSocket(next.socketPath, baseId, 12);
  {
    using _old = bindParentSocket(old.socketPath, baseId, 9);
    Deno.writeTextFileSync(`${old.path}/draining`, "");
    directories.removeUnused();
    const running = directories.listRunning().map(({ number, drainingForMs }) => [number, drainingForMs !== undefined]);
    assert.deepEqual(running, [[12, false], [9, true]]);
  }
  assert.deepEqual((await readHotRestartSockets(baseId, { stateDir: dir.path })).map(({ epoch }) => epoch), [12]);
  directories.removeUnused();
  assert.deepEqual(directories.listAll(), [next]);
});

Deno.test("an abstract socket counts as a foreign Envoy only while no Envoy with private sockets runs", async () => {
  await using dir = tempDir();
  const baseId = freeBaseId();
  const directories = new EpochDirectories(dir.path, baseId);
  using _abstract = bindParentSocket(ABSTRACT_SOCKET_PATH, baseId, 2);
  assert.deepEqual(directories.listRunning(5), [{ number: 5, isForeign: true }]);
  using _private = bindParentSocket(directories.create(1).socketPath, baseId, 1);
  assert.deepEqual(directories.listRunning(1).map(({ number }) => number), [1]);
});

Deno.test("a socket directory in /dev/shm that other users can access is refused", () => {
  const directories = new EpochDirectories(`/${"x".repeat(100)}`, freeBaseId());
  Deno.mkdirSync(`${directories.root}/0-abcd`, { recursive: true });
  try {
    Deno.chmodSync(directories.root, 0o777);
    assert.throws(() => directories.create(0), /\/dev\/shm\/epochd_sockets_\d+ is not a private directory/);
    assert.deepEqual(directories.listAll(), []);
  } finally {
    Deno.removeSync(directories.root, { recursive: true });
  }
});

Deno.test("a reserved base id refuses epoch 0 of another supervisor, but no later epoch", () => {
  const baseId = freeBaseId();
  const reservations = Array.from({ length: 4 }, () => new BaseIdReservation(baseId));
  const acquire = (index: number, epoch: number) => {
    const result = reservations[index]!.acquire(epoch);
    return "name" in result ? result.name : result.length;
  };
  assert.deepEqual([acquire(0, 0), acquire(0, 0), acquire(1, 0)], [1, 1, "base_id_held"]);
  assert.deepEqual([acquire(1, 1), acquire(2, 2), acquire(3, 3)], [1, 1, 0]);
  for (const reservation of reservations) reservation.release();
  assert.deepEqual(listHotRestartSockets(baseId), []);
});

Deno.test("a start waits for a relay only while that outlives its Envoy", async () => {
  await using dir = tempDir();
  const baseId = freeBaseId();
  const directories = new EpochDirectories(dir.path, baseId);
  const { path, socketPath } = directories.create(0);
  const isWaiting = (wait: Promise<void>) =>
    Promise.race([wait.then(() => false), new Promise((resolve) => setTimeout(resolve, 0, true))]);
  let wait;
  {
    using _relay = UnixSocket.bind(`${path}/signal`, SOCK_DGRAM);
    {
      using _envoy = bindParentSocket(socketPath, baseId, 0);
      assert.equal(await isWaiting(directories.waitForLeftoverRelays()), false);
    }
    wait = directories.waitForLeftoverRelays();
    assert.equal(await isWaiting(wait), true);
  }
  await wait;
});
