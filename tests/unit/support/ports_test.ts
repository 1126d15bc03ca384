import assert from "node:assert/strict";
import {
  freeBaseId,
  hasSharedMemory,
  listHotRestartSockets,
  readSharedMemoryFlags,
  removeSharedMemory,
  sharedMemoryPath,
} from "../../support/envoy/base_ids.ts";
import { canBind, freePort, freePorts } from "../../support/ports.ts";

Deno.test("allocated ports are distinct, bindable and below the ephemeral range", () => {
  const ports = freePorts(300);
  assert.equal(new Set(ports).size, 300);
  assert.ok(ports.every((port) => port >= 20_000 && port < 32_000));
  for (const port of ports) Deno.listen({ port }).close();
});

Deno.test("workers in the same process are allocated different ports", async () => {
  const support = import.meta.resolve("../../support/ports.ts");
  const code = `import { freePorts } from "${support}"; postMessage(freePorts(300));
    onmessage = () => postMessage(dispatchEvent(new Event("unload")));`;
  const startWorker = () => new Worker(`data:application/javascript,${encodeURIComponent(code)}`, { type: "module" });
  const receiveMessage = (worker: Worker) =>
    new Promise<number[]>((resolve) => worker.onmessage = (message: MessageEvent) => resolve(message.data));
  const workers = [startWorker(), startWorker()];
  const [some = [], others = []] = await Promise.all(workers.map(receiveMessage));
  // A terminated worker gets no unload event, so dispatch one by hand to make it release its ports.
  const released = workers.map(receiveMessage);
  workers.forEach((worker) => worker.postMessage("unload"));
  await Promise.all(released);
  workers.forEach((worker) => worker.terminate());
  assert.equal(new Set([...some, ...others]).size, 600);
});

Deno.test("a port that a process listens on does not count as free", () => {
  const port = freePort();
  using _listener = Deno.listen({ hostname: "127.0.0.1", port });
  assert.equal(canBind(port), false);
});

Deno.test("allocated base ids are distinct and have no shared memory segment", () => {
  const ids = Array.from({ length: 50 }, freeBaseId);
  assert.equal(new Set(ids).size, 50);
  assert.ok(ids.every((id) => id * 10 < 2 ** 31 && !hasSharedMemory(id)));
});

Deno.test("the base id helpers detect a segment, its flags and hot restart sockets", () => {
  const baseId = freeBaseId();
  const bytes = new Uint8Array(104);
  bytes[96] = 1;
  Deno.writeFileSync(sharedMemoryPath(baseId), bytes);
  assert.equal(hasSharedMemory(baseId), true);
  assert.equal(readSharedMemoryFlags(baseId), 1n);
  removeSharedMemory(baseId);
  removeSharedMemory(baseId);
  assert.equal(hasSharedMemory(baseId), false);

  const name = `envoy_domain_socket_udp_child_${baseId * 10 + 2}`;
  using _socket = Deno.listen({ transport: "unix", path: `\0${name}`.padEnd(108, "\0") });
  assert.deepEqual(listHotRestartSockets(baseId), [name]);
});
