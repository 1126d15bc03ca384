import assert from "node:assert/strict";
import { FileLock } from "../../../lib/adapters/files/flock.ts";
import { holdLock } from "./support/lock_holder.ts";
import { tempDir } from "../../support/tempdir.ts";
import { within } from "../../support/until.ts";

const hasTry = "tryLock" in Deno.FsFile.prototype;

for (const canTry of hasTry ? [true, false] : [false]) {
  const how = canTry ? "using tryLock" : "using a blocking lock";
  // Without tryLock the lock is taken on a worker thread, so even a free lock needs a nonzero timeout.
  const freeLockTimeoutMs = canTry ? 0 : 20_000;

  Deno.test(`FileLock ${how}: a free lock can be taken, taken again and released`, async () => {
    await using dir = tempDir();
    const lock = new FileLock(dir.at("lock"), { canTryLock: canTry });
    assert.equal(await lock.acquire(freeLockTimeoutMs), true);
    assert.equal(await lock.acquire(0), true);
    assert.equal(lock.isHeld, true);
    lock.release();
    assert.equal(lock.isHeld, false);
    const other = new FileLock(dir.at("lock"), { canTryLock: canTry });
    assert.equal(await other.acquire(20_000), true);
    other.release();
    assert.equal((Deno.statSync(dir.at("lock")).mode ?? 0) & 0o777, 0o600);
  });

  Deno.test(`FileLock ${how}: times out while another process holds the lock, and succeeds after it exits`, async () => {
    await using dir = tempDir();
    const lock = new FileLock(dir.at("lock"), { canTryLock: canTry });
    const holder = await holdLock(dir.at("lock"));
    assert.equal(await within("the lock attempt to time out", lock.acquire(50)), false);
    const taken = lock.acquire(20_000);
    await holder[Symbol.asyncDispose]();
    assert.equal(await taken, true);
    lock.release();
  });

  Deno.test(`FileLock ${how}: concurrent attempts on one instance all succeed`, async () => {
    await using dir = tempDir();
    const lock = new FileLock(dir.at("lock"), { canTryLock: canTry });
    assert.deepEqual(await Promise.all([lock.acquire(20_000), lock.acquire(0), lock.acquire(20_000)]), [
      true,
      true,
      true,
    ]);
    lock.release();
  });

  Deno.test(`FileLock ${how}: release cancels a pending attempt`, async () => {
    await using dir = tempDir();
    const lock = new FileLock(dir.at("lock"), { canTryLock: canTry });
    const holder = await holdLock(dir.at("lock"));
    const taken = lock.acquire(canTry ? 20_000 : 500);
    lock.release();
    assert.equal(await within("the cancelled lock attempt to return", taken), false);
    await holder[Symbol.asyncDispose]();
    assert.equal(lock.isHeld, false);
    const other = new FileLock(dir.at("lock"), { canTryLock: canTry });
    assert.equal(await other.acquire(20_000), true);
    other.release();
  });

  Deno.test(`FileLock ${how}: shared locks coexist, and an exclusive lock blocks them`, async () => {
    await using dir = tempDir();
    const [one, two] = [1, 2].map(() => new FileLock(dir.at("lock"), { canTryLock: canTry, shared: true })) as [
      FileLock,
      FileLock,
    ];
    assert.equal(await one.acquire(freeLockTimeoutMs), true);
    assert.equal(await two.acquire(20_000), true);
    one.release();
    two.release();
    const owner = new FileLock(dir.at("lock"), { canTryLock: canTry });
    assert.equal(await owner.acquire(20_000), true);
    assert.equal(await one.acquire(50), false);
    owner.release();
    assert.equal(await one.acquire(20_000), true);
    one.release();
  });
}

Deno.test("FileLock rejects if the file cannot be opened", async () => {
  await using dir = tempDir();
  await assert.rejects(new FileLock(dir.at("absent", "lock")).acquire(0));
});
