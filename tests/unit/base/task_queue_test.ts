import assert from "node:assert/strict";
import { setTimeout as sleep } from "node:timers/promises";
import { TaskQueue } from "../../../lib/base/task_queue.ts";

Deno.test("queued tasks run one at a time, in order", async () => {
  const queue = new TaskQueue();
  const finished: number[] = [];
  for (const delayMs of [20, 0, 5]) void queue.run(() => sleep(delayMs).then(() => finished.push(delayMs)));
  await queue.flush();
  assert.deepEqual(finished, [20, 0, 5]);
});

Deno.test("a failed task does not affect the next one", async () => {
  const queue = new TaskQueue();
  const [failed, next] = [queue.run(() => Promise.reject(new Error("failed"))), queue.run(() => 1)];
  await assert.rejects(failed, /failed/);
  assert.equal(await next, 1);
});

Deno.test("no more tasks run at the same time than the concurrency allows", async () => {
  const queue = new TaskQueue(2);
  let [running, peak] = [0, 0];
  const task = async () => {
    peak = Math.max(peak, ++running);
    await sleep(1);
    running--;
  };
  await Promise.all(Array.from({ length: 6 }, () => queue.run(task)));
  assert.equal(peak, 2);
});
