import assert from "node:assert/strict";
import { directChildStarter } from "../../../../lib/adapters/processes/child_process.ts";
import { resetInheritedSignals } from "../../../../lib/adapters/system/inherited_signals.ts";
import { tempDir } from "../../../support/tempdir.ts";
import { until, within } from "../../../support/until.ts";

const sh = (script: string) => directChildStarter.start("/bin/sh", ["-c", script], {}, 0);
const endOf = (script: string) => within("its end", sh(script).exit);

Deno.test("a child gets its arguments and environment, its own session and default signal handling", async () => {
  // As main.ts does at startup: a child inherits the signal mask of the thread that spawns it.
  resetInheritedSignals();
  await using dir = tempDir();
  const script = [
    'exec > "$1"',
    'echo "$#:$2:$MINE:${PATH:+path}"',
    "pwd",
    "readlink /proc/self/fd/0",
    '[ "$(cut -d" " -f6 /proc/$$/stat)" = $$ ] && echo its own session',
    // Its own, since a shell blocks signals while it forks; the last digits, since 32 and 33 are glibc's own.
    "sed -nE 's/^(SigIgn|SigBlk).*(.{7})$/\\1 \\2/p' /proc/self/status",
  ].join("\n");
  const args = (name: string) => ["-c", script, "sh", dir.at(name), "two words", ""];
  const env = { MINE: "a=b c" };
  assert.deepEqual(await within("its end", directChildStarter.start("/bin/sh", args("ours"), env, 0).exit), {
    code: 0,
  });
  const said = Deno.readTextFileSync(dir.at("ours"));
  assert.match(said, /^3:two words:a=b c:path\n[^]*\nits own session\nSigBlk 0000000\nSigIgn 0000000\n$/);
});

Deno.test("ownChildren + each end as it was, also of many at once; a signal reaches a living one alone", async () => {
  assert.deepEqual(await endOf("exit 3"), { code: 3 });
  assert.deepEqual(await endOf("kill -ABRT $$"), { code: 134, signal: "SIGABRT" });
  const codes = Array.from({ length: 40 }, (_, code) => code);
  assert.deepEqual(await Promise.all(codes.map((code) => endOf(`exit ${code}`))), codes.map((code) => ({ code })));
  const child = sh("exec sleep 600");
  await until("it sleeps", () => Deno.readTextFileSync(`/proc/${child.pid}/comm`) === "sleep\n");
  assert.equal(child.signal("SIGTERM"), true);
  assert.deepEqual(await within("its end", child.exit), { code: 143, signal: "SIGTERM" });
  assert.equal(child.signal("SIGTERM"), false);
});

Deno.test("ownChildren + what can't be executed is thrown with its number", () => {
  assert.throws(() => directChildStarter.start("/no/such/envoy", [], {}, 0), /os error 2\b/);
  assert.throws(() => directChildStarter.start("/etc/passwd", [], {}, 0), /os error 13\b/);
});
