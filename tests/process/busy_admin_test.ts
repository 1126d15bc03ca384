import assert from "node:assert/strict";
import { EnvoyAdmin } from "../../lib/adapters/envoy/admin.ts";
import { freePort } from "../support/ports.ts";

Deno.test("an admin whose main thread spins forever times out after the busy timeout", async () => {
  const port = freePort();
  const script = `const kept = [Deno.listen({ port: 0 }), Deno.listen({ hostname: "127.0.0.1", port: ${port} })];
    console.log("listening"); for (;;);`;
  await using child = new Deno.Command(Deno.execPath(), { args: ["eval", script], stdout: "piped" }).spawn();
  for await (const _ of child.stdout) break;
  const admin = new EnvoyAdmin({ timeoutMs: 200, busyTimeoutMs: 1_500 });
  const startMs = performance.now();
  const reply = await admin.queryIdentity({ kind: "tcp", host: "127.0.0.1", port }, child.pid);
  child.kill("SIGKILL");
  assert.ok(reply.kind === "silent" && reply.why !== "refused", JSON.stringify(reply));
  assert.ok(performance.now() - startMs >= 1_500, "the request must wait while the thread is busy");
});
