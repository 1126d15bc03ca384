import { deepStrictEqual, strictEqual } from "node:assert/strict";
import { runProgramWithTimeout } from "../../../../lib/adapters/system/run_with_timeout.ts";
import { readProcStat } from "../../../../lib/adapters/system/proc_stat.ts";
import { processesWithArgument } from "../../../support/system/procfs.ts";
import { tempDir } from "../../../support/tempdir.ts";
import { until, within } from "../../../support/until.ts";

const neverAborted = new AbortController().signal;
const runShell = (script: string, run = { timeoutMs: 60_000, signal: neverAborted }) =>
  within("the command to finish", runProgramWithTimeout("/bin/sh", ["-c", script], run));

Deno.test("a command's exit code, stdout and stderr are returned", async () => {
  deepStrictEqual(await runShell("echo out; echo err >&2; exit 3"), {
    kind: "ended",
    code: 3,
    stdout: "out\n",
    stderr: "err\n",
  });
  deepStrictEqual(await runShell("kill -9 $$"), { kind: "ended", code: 137, stdout: "", stderr: "" });
});

Deno.test("only both ends of long output are kept, and the command never blocks on its pipe", async () => {
  const ran = await runShell("head -c 3000000 /dev/zero | tr '\\0' x >&2; printf END >&2");
  if (ran.kind !== "ended") throw new Error(ran.kind);
  strictEqual(ran.stderr.length, 131_072);
  strictEqual(ran.stderr.endsWith("xEND"), true);
});

Deno.test("a command that exceeds its timeout is killed and reaped", async () => {
  const [script, run] = [`exec sleep 600.${Deno.pid}`, { timeoutMs: 150, signal: neverAborted }];
  strictEqual((await runShell(script, run)).kind, "timeout");
  deepStrictEqual([...processesWithArgument("-c", script), ...processesWithArgument("sleep", `600.${Deno.pid}`)], []);
});

Deno.test("time spent waiting for a CPU does not count towards a command's timeout", async () => {
  const cpu = /^Cpus_allowed_list:\s*(\d+)/m.exec(Deno.readTextFileSync("/proc/self/status"))![1]!;
  const pinnedToCpu = (...args: string[]) => ["-c", cpu, ...args];
  // Six processes share one CPU, so 0.7 s of CPU time takes 4.2 s. The 3 s timeout leaves room for a busy disk.
  const others = Array.from({ length: 5 }, () => {
    return new Deno.Command("taskset", { args: pinnedToCpu("sh", "-c", "while :; do :; done"), detached: true })
      .spawn();
  });
  try {
    const work = "import time\nwhile time.process_time() < 0.7: pass\nprint('done')";
    const ran = await runProgramWithTimeout("taskset", pinnedToCpu("python3", "-c", work), {
      timeoutMs: 3_000,
      signal: neverAborted,
    });
    deepStrictEqual(ran, { kind: "ended", code: 0, stdout: "done\n", stderr: "" });
  } finally {
    for (const other of others) other.kill("SIGKILL");
    await Promise.all(others.map(({ status }) => status));
  }
});

Deno.test("an abort kills and reaps a running command, and prevents a new one from starting", async () => {
  await using dir = tempDir();
  const pid = dir.at("pid");
  const abort = new AbortController();
  const run = runShell(`echo $$ > ${pid}; exec sleep 600`, { timeoutMs: 60_000, signal: abort.signal });
  await until("the child has started", () => Deno.readTextFileSync(pid));
  abort.abort();
  strictEqual((await run).kind, "aborted");
  strictEqual(await readProcStat(Number(Deno.readTextFileSync(pid))), undefined);
  Deno.removeSync(pid);
  strictEqual((await runShell(`echo $$ > ${pid}`, { timeoutMs: 60_000, signal: abort.signal })).kind, "aborted");
  strictEqual([...Deno.readDirSync(dir.path)].length, 0);
});

Deno.test("a command that finished in time does not time out because the event loop was blocked", async () => {
  const run = runShell("echo hello", { timeoutMs: 300, signal: neverAborted });
  for (const beganMs = performance.now(); performance.now() - beganMs < 1_000;);
  deepStrictEqual(await run, { kind: "ended", code: 0, stdout: "hello\n", stderr: "" });
});

Deno.test("a grandchild that keeps the pipes open does not delay the result", async () => {
  await using dir = tempDir();
  const pid = dir.at("pid");
  const ran = await runShell(`echo hello; sleep 600 & echo $! > ${pid}; exit 0`);
  try {
    deepStrictEqual(ran, { kind: "ended", code: 0, stdout: "hello\n", stderr: "" });
  } finally {
    Deno.kill(Number(Deno.readTextFileSync(pid)), "SIGKILL");
  }
});

Deno.test("a command that cannot be started returns the error", async () => {
  const ran = await runProgramWithTimeout("/nowhere/envoy", [], { timeoutMs: 1000, signal: neverAborted });
  strictEqual(ran.kind === "failed" && ran.error instanceof Deno.errors.NotFound, true);
});
