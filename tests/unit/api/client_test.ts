import assert from "node:assert/strict";
import { type ApiResult, createApiClient } from "../../../lib/api/client/client.ts";
import { type TempDir, tempDir } from "../../support/tempdir.ts";
import { within } from "../../support/until.ts";
import { FakeControl, makeHandoffFacts } from "./support/fake_control.ts";
import { startTestApi } from "./support/test_server.ts";

function expectUnreachableReason(result: ApiResult<unknown>): string {
  return result.kind === "absent" ? result.why : assert.fail(JSON.stringify(result));
}

/**
 * Starts a stub server on a unix socket that sends `response` on every connection, or never responds if it is
 * undefined.
 */
function startStubServer(dir: TempDir, response: string | undefined) {
  const path = dir.at("stub.sock");
  const listener = Deno.listen({ transport: "unix", path });
  const held: Deno.Conn[] = [];
  const done = (async () => {
    for await (const connection of listener) {
      held.push(connection);
      if (response === undefined) continue;
      await connection.read(new Uint8Array(1_000));
      await connection.write(new TextEncoder().encode(response));
      connection.close();
    }
  })();
  return {
    path,
    async [Symbol.asyncDispose]() {
      listener.close();
      await done.catch(() => {});
      for (const connection of held) {
        try {
          connection.close();
        } catch { /* Already closed after the response. */ }
      }
    },
  };
}

Deno.test("the API client fetches the status and requests restarts", async () => {
  const control = new FakeControl();
  control.services = { "a b/c": control.status().services.edge! };
  control.onTrigger = ({ request }) => {
    control.emit(makeHandoffFacts(request).accepted, "a b/c");
    control.emit(makeHandoffFacts(request).live, "a b/c");
  };
  await using api = await startTestApi({}, control);
  const client = createApiClient(api.path);
  const config = api.configFixture.configuration.summary();
  assert.deepEqual(await client.status(), { kind: "ok", value: { ...control.status(), config } });
  const accepted = await client.restart("a b/c", { wait: "accepted", force: true });
  assert.deepEqual(accepted, { kind: "ok", value: { service: "a b/c", request: "r1", outcome: "accepted" } });
  assert.equal(control.triggers[0]?.force, true);
  const live = await client.restart("a b/c", { wait: "live", force: false });
  assert.equal(live.kind === "ok" && live.value.outcome, "live");
});

Deno.test("the API client returns problem responses unchanged", async () => {
  await using api = await startTestApi();
  const response = await createApiClient(api.path).restart("nobody", { wait: "accepted", force: false });
  assert.equal(response.kind === "problem" && response.problem.status, 404);
});

Deno.test("the API client distinguishes a missing socket from one that no supervisor listens on", async () => {
  await using dir = tempDir();
  assert.equal(
    expectUnreachableReason(await createApiClient(dir.at("a.sock")).status()),
    `no supervisor: ${dir.at("a.sock")} does not exist`,
  );
  Deno.symlinkSync("api-1.sock", dir.at("api.sock"));
  const noListenerMessage = (path: string) => `no supervisor: no process listens on ${path}; the supervisor has exited`;
  assert.equal(
    expectUnreachableReason(await createApiClient(dir.at("api.sock")).status()),
    noListenerMessage(dir.at("api.sock")),
  );
  const listener = Deno.listen({ transport: "unix", path: dir.at("bound") });
  Deno.renameSync(dir.at("bound"), dir.at("dead.sock"));
  listener.close();
  assert.equal(
    expectUnreachableReason(await createApiClient(dir.at("dead.sock")).status()),
    noListenerMessage(dir.at("dead.sock")),
  );
  assert.match(expectUnreachableReason(await createApiClient(dir.at("a.sock")).events()), /does not exist/);
});

Deno.test("the API client times out if the supervisor hangs", async () => {
  await using dir = tempDir();
  await using unresponsive = startStubServer(dir, undefined);
  const client = createApiClient(unresponsive.path, { timeoutMs: 30 });
  assert.match(
    expectUnreachableReason(await within("the status request to time out", client.status())),
    /did not respond within 0.03 s/,
  );
  assert.match(
    expectUnreachableReason(await within("the events request to time out", client.events())),
    /did not respond within 0.03 s/,
  );
  const restart = client.restart("edge", { wait: "accepted", force: false });
  assert.match(expectUnreachableReason(await within("the restart request to time out", restart)), /did not respond/);
});

Deno.test("the API client rejects a response that is not HTTP, not JSON or truncated", async () => {
  for (
    const text of ["", "garbage\r\n\r\n", "HTTP/1.1 200 OK\r\n", "HTTP/1.1 200 OK\r\n\r\n", "HTTP/1.1 200 OK\r\n\r\n{"]
  ) {
    await using dir = tempDir();
    await using broken = startStubServer(dir, text);
    assert.match(
      expectUnreachableReason(await createApiClient(broken.path).status()),
      /the supervisor at \S+ failed: /,
      JSON.stringify(text),
    );
  }
});
