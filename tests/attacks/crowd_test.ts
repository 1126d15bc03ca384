// Many connections: they neither lock others out, nor stay, nor take what handoffs need, nor fill the log.
import assert from "node:assert/strict";
import net from "node:net";
import { hasOpenssl } from "../support/certificates.ts";
import { type Epochd, epochdCommand } from "../support/epochd.ts";
import { until, within } from "../support/until.ts";
import { handoff, scene } from "../integration/scene.ts";
import { openFileCount } from "../support/system/procfs.ts";
import { ask, attacked, overTls } from "./scene.ts";

/** They say `said`, and nothing more. */
function crowd(port: number, count: number, said = ""): { open(): number; close(): void } {
  const sockets = Array.from({ length: count }, () => {
    const socket = net.connect({ host: "127.0.0.1", port });
    socket.on("error", () => {});
    socket.on("connect", () => said !== "" && socket.write(said));
    return socket;
  });
  return {
    open: () => sockets.filter(({ readyState }) => readyState === "open").length,
    close: () => sockets.forEach((socket) => socket.destroy()),
  };
}

for (const said of ["", "GET /v1/status HTTP/1.1\r\nx: "]) {
  Deno.test(`200 connections that say ${JSON.stringify(said)} and no more don't keep a valid key out`, async () => {
    await using here = scene();
    const { port, keys } = await attacked(here);
    // Their bound of 5 s lets everybody in again: what counts is an answer while they are there.
    await until("a key gets its answer beside them", async () => {
      const silent = crowd(port, 200, said);
      try {
        // Later than their bound they are gone, and others have to come.
        await until("they are there", () => silent.open() >= 64, { timeoutMs: 5_000 });
        while (silent.open() > 20) {
          const { status } = await ask({ port }, "GET /v1/status", { key: keys.read });
          if (status === 200) return silent.open() > 20;
        }
        return false;
      } finally {
        silent.close();
      }
    });
  });
}

Deno.test("five hundred wrong keys are ten lines of the audit log and one that counts the rest", async () => {
  await using here = scene();
  const { epochd, port } = await attacked(here);
  for (let i = 0; i < 50; i++) {
    await Promise.all(Array.from({ length: 10 }, () => ask({ port }, "GET /v1/status", { key: "wrong" })));
  }
  epochd.signal("SIGTERM");
  assert.equal((await within("the end", epochd.exit)).code, 0);
  const of = (name: string) =>
    epochd.log.events.filter(({ event, who }) => event === name && who === "an unknown key from 127.0.0.1");
  await until("the last lines are read", () => of("api_denials").length > 0);
  assert.equal(of("api_audit").length, 10);
  assert.deepEqual(of("api_denials").map(({ count, status }) => [count, status]), [[490, 401]]);
});

Deno.test("clients take none of the descriptors that handoff and marker need", async () => {
  await using here = scene();
  const shell = ["sh", "-c", 'ulimit -n 200; exec "$@"', "sh"] as const;
  const { epochd, port, keys } = await attacked(here, { program: [...shell, ...epochdCommand("source")] });
  const silent = crowd(port, 300);
  try {
    epochd.signal("SIGHUP");
    await handoff(epochd, 1, "done");
    await until("it answers", async () => {
      return (await ask({ port }, "GET /v1/status", { key: keys.read })).status === 200;
    });
    assert.ok(openFileCount(epochd.pid) < 150);
  } finally {
    silent.close();
  }
});

/** A connection that waits for its accept() has no socket yet: the kernel tells state 2 of it, and 3 from then on. */
function isAccepted(link: string): boolean {
  const path = Deno.realPathSync(link);
  const lines = Deno.readTextFileSync("/proc/net/unix").split("\n").map((line) => line.trim().split(/\s+/));
  return lines.some(([, , , , , state, , of]) => of === path && state === "03");
}

/** Three clients come while epochd can open no descriptor. */
async function starve(epochd: Epochd, port: number): Promise<Disposable> {
  const limit = (count: number) => {
    const args = ["--pid", String(epochd.pid), `--nofile=${count}:`];
    assert.ok(new Deno.Command("prlimit", { args, stdout: "null", stderr: "null" }).outputSync().success);
  };
  const early = net.connect({ path: epochd.apiSocket });
  await until("epochd, not only the kernel, has accepted it", () => isAccepted(epochd.apiSocket));
  // No descriptor is free for what comes now.
  limit(3);
  const lost = crowd(port, 3);
  await until("they are connected, if only to the kernel", () => lost.open() === 3);
  // An answer takes a turn of the event loop, in which epochd mostly meets the three.
  const answered = new Promise<void>((resolve) => {
    early.once("data", () => resolve());
    early.once("close", () => resolve());
  });
  early.on("error", () => {});
  early.write("GET /healthz HTTP/1.1\r\nhost: localhost\r\n\r\n");
  await within("an answer to a connection that was there before", answered);
  early.destroy();
  limit(1_024);
  return { [Symbol.dispose]: lost.close };
}

Deno.test("a moment without descriptors does not leave the port deaf", async () => {
  await using here = scene();
  const { epochd, port, keys } = await attacked(here);
  using _ = await starve(epochd, port);
  assert.equal((await within("an answer", ask({ port }, "GET /v1/status", { key: keys.read }))).status, 200);
});

Deno.test(
  "a port with client certificates listens again after a moment without descriptors",
  { ignore: !hasOpenssl },
  async () => {
    await using here = scene();
    const { epochd, port, alice, serverCa } = await overTls(here);
    const [cert, key] = [Deno.readTextFileSync(alice.certPath), Deno.readTextFileSync(alice.keyPath)];
    using client = Deno.createHttpClient({ caCerts: [serverCa], cert, key });
    const answers = () =>
      fetch(`https://localhost:${port}/v1/status`, { client }).then(async (response) => {
        await response.text();
        return response.ok;
      }, () => false);
    // node:tls may accept the three only when descriptors are back. A request to a deaf port fails when epochd closes that port.
    await until("the lack of descriptors has met an accept", async () => {
      using _ = await starve(epochd, port);
      return !await within("an answer or a reset", answers());
    });
    await epochd.waitForEvent("api_waits", ({ problem }) => /accepts no connection any more/.test(String(problem)));
    await until("the port is answered again", answers);
  },
);
