import assert from "node:assert/strict";
import { spawnChild } from "../../../../lib/adapters/processes/child_process.ts";
import { resetInheritedSignals } from "../../../../lib/adapters/system/inherited_signals.ts";
import { tempDir } from "../../../support/tempdir.ts";
import { until, within } from "../../../support/until.ts";

const startShell = (script: string) => spawnChild("/bin/sh", ["-c", script], {});
const runUntilExit = (script: string) => within("the child to exit", startShell(script).exit);

Deno.test("a child gets its arguments and environment, its own session and default signal handling", async () => {
  // Reset the signals as main.ts does at startup, because a child inherits the signal mask of the thread that spawns
  // it.
  resetInheritedSignals();
  await using dir = tempDir();
  const script = [
    'exec > "$1"',
    'echo "$#:$2:$MINE:${PATH:+path}"',
    "pwd",
    "readlink /proc/self/fd/0",
    '[ "$(cut -d" " -f6 /proc/$$/stat)" = $$ ] && echo its own session',
    // Read sed's own status, because the shell blocks signals while it forks. Keep only the low digits of each mask,
    // because glibc reserves signals 32 and 33.
    "sed -nE 's/^(SigIgn|SigBlk).*(.{7})$/\\1 \\2/p' /proc/self/status",
  ].join("\n");
  const args = (name: string) => ["-c", script, "sh", dir.at(name), "two words", ""];
  const env = { MINE: "a=b c" };
  assert.deepEqual(await within("the child to exit", spawnChild("/bin/sh", args("ours"), env).exit), {
    code: 0,
  });
  const output = Deno.readTextFileSync(dir.at("ours"));
  assert.match(output, /^3:two words:a=b c:path\n[^]*\nits own session\nSigBlk 0000000\nSigIgn 0000000\n$/);
});

Deno.test("each child's exit status is reported, and only a running child can be signalled", async () => {
  assert.deepEqual(await runUntilExit("exit 3"), { code: 3 });
  assert.deepEqual(await runUntilExit("kill -ABRT $$"), { code: 134, signal: "SIGABRT" });
  const codes = Array.from({ length: 40 }, (_, code) => code);
  assert.deepEqual(
    await Promise.all(codes.map((code) => runUntilExit(`exit ${code}`))),
    codes.map((code) => ({ code })),
  );
  const child = startShell("exec sleep 600");
  await until("sleep is running", () => Deno.readTextFileSync(`/proc/${child.pid}/comm`) === "sleep\n");
  assert.equal(child.signal("SIGTERM"), true);
  assert.deepEqual(await within("the child to exit", child.exit), { code: 143, signal: "SIGTERM" });
  assert.equal(child.signal("SIGTERM"), false);
});

Deno.test("starting a missing or non-executable program throws with the errno", () => {
  assert.throws(() => spawnChild("/no/such/envoy", [], {}), /os error 2\b/);
  assert.throws(() => spawnChild("/etc/passwd", [], {}), /os error 13\b/);
});
