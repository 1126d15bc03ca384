import { deepStrictEqual, strictEqual } from "node:assert/strict";
import { runWithTimeout } from "../../../../lib/adapters/processes/run_with_timeout.ts";
import { readProcStat } from "../../../../lib/adapters/processes/proc_stat.ts";
import { processesWithArgument } from "../../../support/system/procfs.ts";
import { tempDir } from "../../../support/tempdir.ts";
import { until, within } from "../../../support/until.ts";

const never = new AbortController().signal;
const sh = (script: string, run = { timeoutMs: 60_000, signal: never }) =>
  within("the command to finish", runWithTimeout("/bin/sh", ["-c", script], run));

Deno.test("a command's exit code, stdout and stderr are returned", async () => {
  deepStrictEqual(await sh("echo out; echo err >&2; exit 3"), {
    kind: "ended",
    code: 3,
    stdout: "out\n",
    stderr: "err\n",
  });
  deepStrictEqual(await sh("kill -9 $$"), { kind: "ended", code: 137, stdout: "", stderr: "" });
});

Deno.test("only the end of long output is kept, and the command never blocks on its pipe", async () => {
  const ran = await sh("head -c 3000000 /dev/zero | tr '\\0' x >&2; printf END >&2");
  if (ran.kind !== "ended") throw new Error(ran.kind);
  strictEqual(ran.stderr.length, 65_536);
  strictEqual(ran.stderr.endsWith("xEND"), true);
});

Deno.test("a command that exceeds its timeout is killed and reaped", async () => {
  const [script, run] = [`exec sleep 600.${Deno.pid}`, { timeoutMs: 150, signal: never }];
  strictEqual((await sh(script, run)).kind, "timeout");
  deepStrictEqual([...processesWithArgument("-c", script), ...processesWithArgument("sleep", `600.${Deno.pid}`)], []);
});

Deno.test("time spent waiting for a CPU does not count towards a command's timeout", async () => {
  const cpu = /^Cpus_allowed_list:\s*(\d+)/m.exec(Deno.readTextFileSync("/proc/self/status"))![1]!;
  const on = (...args: string[]) => ["-c", cpu, ...args];
  // Six processes share one CPU, so 0.7 s of CPU time takes 4.2 s. The 3 s timeout leaves room for a busy disk.
  const others = Array.from({ length: 5 }, () => {
    return new Deno.Command("taskset", { args: on("sh", "-c", "while :; do :; done"), detached: true }).spawn();
  });
  try {
    const work = "import time\nwhile time.process_time() < 0.7: pass\nprint('done')";
    const ran = await runWithTimeout("taskset", on("python3", "-c", work), { timeoutMs: 3_000, signal: never });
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
  const run = sh(`echo $$ > ${pid}; exec sleep 600`, { timeoutMs: 60_000, signal: abort.signal });
  await until("the child has started", () => Deno.readTextFileSync(pid));
  abort.abort();
  strictEqual((await run).kind, "aborted");
  strictEqual(await readProcStat(Number(Deno.readTextFileSync(pid))), undefined);
  Deno.removeSync(pid);
  strictEqual((await sh(`echo $$ > ${pid}`, { timeoutMs: 60_000, signal: abort.signal })).kind, "aborted");
  strictEqual([...Deno.readDirSync(dir.path)].length, 0);
});

Deno.test("a command that finished in time does not time out because the event loop was blocked", async () => {
  const run = sh("echo said", { timeoutMs: 300, signal: never });
  for (const beganMs = performance.now(); performance.now() - beganMs < 1_000;);
  deepStrictEqual(await run, { kind: "ended", code: 0, stdout: "said\n", stderr: "" });
});

Deno.test("a grandchild that keeps the pipes open does not delay the result", async () => {
  await using dir = tempDir();
  const pid = dir.at("pid");
  const ran = await sh(`echo said; sleep 600 & echo $! > ${pid}; exit 0`);
  try {
    deepStrictEqual(ran, { kind: "ended", code: 0, stdout: "said\n", stderr: "" });
  } finally {
    Deno.kill(Number(Deno.readTextFileSync(pid)), "SIGKILL");
  }
});

Deno.test("a command that cannot be started returns the error", async () => {
  const ran = await runWithTimeout("/nowhere/envoy", [], { timeoutMs: 1000, signal: never });
  strictEqual(ran.kind === "failed" && ran.error instanceof Deno.errors.NotFound, true);
});
