/**
 * Connection floods against the API must not lock out clients, exhaust file descriptors or flood the log.
 *
 * @module
 */
import assert from "node:assert/strict";
import net from "node:net";
import { hasOpenssl } from "../support/certificates.ts";
import { type Epochd, epochdCommand } from "../support/epochd.ts";
import { pause, until, within } from "../support/until.ts";
import { createFixture, waitForHandoff } from "../integration/fixture.ts";
import { openFileCount } from "../support/system/procfs.ts";
import { sendRequest, startWithApiKeys, startWithMtlsApi } from "./api_fixture.ts";

/** Opens `count` connections that send `payload` and then stay idle. */
function openIdleConnections(port: number, count: number, payload = ""): { open(): number; close(): void } {
  const sockets = Array.from({ length: count }, () => {
    const socket = net.connect({ host: "127.0.0.1", port });
    socket.on("error", () => {});
    socket.on("connect", () => payload !== "" && socket.write(payload));
    return socket;
  });
  return {
    open: () => sockets.filter(({ readyState }) => readyState === "open").length,
    close: () => sockets.forEach((socket) => socket.destroy()),
  };
}

for (const payload of ["", "GET /v1/status HTTP/1.1\r\nx: "]) {
  Deno.test(`200 connections that stall after sending ${JSON.stringify(payload)} do not lock out a valid key`, async () => {
    await using fixture = createFixture();
    const { port, keys } = await startWithApiKeys(fixture);
    // The server drops idle connections after 5 s, so only a response received while they are still open counts.
    await until("a valid key gets a response during the flood", async () => {
      const idle = openIdleConnections(port, 200, payload);
      try {
        // If the idle connections time out first, the next attempt opens new ones.
        await until("the idle connections are open", () => idle.open() >= 64, { timeoutMs: 5_000 });
        while (idle.open() > 20) {
          const { status } = await sendRequest({ port }, "GET /v1/status", { key: keys.read });
          if (status === 200) return idle.open() > 20;
        }
        return false;
      } finally {
        idle.close();
      }
    });
  });
}

Deno.test("500 wrong keys produce ten audit log lines and one summary line", async () => {
  await using fixture = createFixture();
  const { epochd, port } = await startWithApiKeys(fixture);
  for (let i = 0; i < 50; i++) {
    await Promise.all(Array.from({ length: 10 }, () => sendRequest({ port }, "GET /v1/status", { key: "wrong" })));
  }
  epochd.signal("SIGTERM");
  assert.equal((await within("epochd's exit", epochd.exit)).code, 0);
  const findEvents = (name: string) =>
    epochd.log.events.filter(({ event, who }) => event === name && who === "an unknown key from 127.0.0.1");
  await until("the summary line is logged", () => findEvents("api_denials").length > 0);
  assert.equal(findEvents("api_audit").length, 10);
  assert.deepEqual(findEvents("api_denials").map(({ count, status }) => [count, status]), [[490, 401]]);
});

Deno.test("a connection flood leaves enough file descriptors for a handoff", async () => {
  await using fixture = createFixture();
  const shell = ["sh", "-c", 'ulimit -n 200; exec "$@"', "sh"] as const;
  const { epochd, port, keys } = await startWithApiKeys(fixture, { program: [...shell, ...epochdCommand("source")] });
  const idle = openIdleConnections(port, 300);
  try {
    epochd.signal("SIGHUP");
    await waitForHandoff(epochd, 1, "done");
    await until("the API responds", async () => {
      return (await sendRequest({ port }, "GET /v1/status", { key: keys.read })).status === 200;
    });
    assert.ok(openFileCount(epochd.pid) < 150);
  } finally {
    idle.close();
  }
});

/**
 * Returns true if the server has accepted a connection on the unix socket. /proc/net/unix shows state 2 before accept()
 * and 3 after it.
 */
function hasAcceptedConnection(socketLinkPath: string): boolean {
  const path = Deno.realPathSync(socketLinkPath);
  const lines = Deno.readTextFileSync("/proc/net/unix").split("\n").map((line) => line.trim().split(/\s+/));
  return lines.some(([, , , , , state, , socketPath]) => socketPath === path && state === "03");
}

/** Connects three clients while epochd has no free file descriptors, then restores its limit. */
async function connectWhileEpochdIsOutOfDescriptors(epochd: Epochd, port: number, forMs = 0): Promise<Disposable> {
  const setDescriptorLimit = (count: number) => {
    const args = ["--pid", String(epochd.pid), `--nofile=${count}:`];
    assert.ok(new Deno.Command("prlimit", { args, stdout: "null", stderr: "null" }).outputSync().success);
  };
  const early = net.connect({ path: epochd.apiSocket });
  await until("epochd has accepted the first connection", () => hasAcceptedConnection(epochd.apiSocket));
  // From here on, every accept() fails with EMFILE.
  setDescriptorLimit(3);
  const lost = openIdleConnections(port, 3);
  await until("the three connections are in the listen backlog", () => lost.open() === 3);
  // A response proves that epochd's event loop has run, so it has most likely tried to accept the three clients.
  const answered = new Promise<void>((resolve) => {
    early.once("data", () => resolve());
    early.once("close", () => resolve());
  });
  early.on("error", () => {});
  early.write("GET /healthz HTTP/1.1\r\nhost: localhost\r\n\r\n");
  await within("a response on the first connection", answered);
  early.destroy();
  await pause(forMs);
  setDescriptorLimit(1_024);
  return { [Symbol.dispose]: lost.close };
}

Deno.test("the API port keeps accepting after epochd briefly runs out of file descriptors", async () => {
  await using fixture = createFixture();
  const { epochd, port, keys } = await startWithApiKeys(fixture);
  // Long enough for each of epochd's polls to fail.
  using _ = await connectWhileEpochdIsOutOfDescriptors(epochd, port, 1_500);
  assert.equal((await within("a response", sendRequest({ port }, "GET /v1/status", { key: keys.read }))).status, 200);
});

Deno.test(
  "the mTLS port listens again after epochd briefly runs out of file descriptors",
  { ignore: !hasOpenssl },
  async () => {
    await using fixture = createFixture();
    const { epochd, port, alice, serverCa } = await startWithMtlsApi(fixture);
    const [cert, key] = [Deno.readTextFileSync(alice.certPath), Deno.readTextFileSync(alice.keyPath)];
    using client = Deno.createHttpClient({ caCerts: [serverCa], cert, key });
    const isResponding = () =>
      fetch(`https://localhost:${port}/v1/status`, { client }).then(async (response) => {
        await response.text();
        return response.ok;
      }, () => false);
    // node:tls may not call accept() until descriptors are available again, so repeat until the listener breaks. A
    // request to the broken listener fails when epochd closes it.
    await until("accept() has failed for lack of descriptors", async () => {
      using _ = await connectWhileEpochdIsOutOfDescriptors(epochd, port);
      return !await within("a response or a reset", isResponding());
    });
    await epochd.waitForEvent(
      "api_listen_retrying",
      ({ problem }) => /stopped accepting connections/.test(String(problem)),
    );
    await until("the port responds again", isResponding);
  },
);
