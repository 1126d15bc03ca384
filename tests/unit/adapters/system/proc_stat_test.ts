import { deepStrictEqual, match, strictEqual } from "node:assert/strict";
import { parseProcStat, readBootId, readProcStat } from "../../../../lib/adapters/system/proc_stat.ts";
import { tempDir } from "../../../support/tempdir.ts";
import { until } from "../../../support/until.ts";

const tail = "1 7 7 0 -1 4194560 1 0 0 0 5 6 0 0 20 0 1 0 987654 1 1 1";

Deno.test("/proc/PID/stat is parsed even if the name contains spaces and parentheses", () => {
  deepStrictEqual(parseProcStat(`42 (a) b (c) S ${tail}`), {
    pid: 42,
    name: "a) b (c",
    state: "S",
    parentPid: 1,
    startTicks: 987654,
    cpuTicks: 11,
  });
  strictEqual(parseProcStat(`42 () Z ${tail}`)?.state, "Z");
  strictEqual(parseProcStat(`42 (x) ) R) T ${tail}`)?.state, "T");
});

Deno.test("a truncated /proc/PID/stat is rejected", () => {
  for (const text of ["", "42 (a", "42 (a) S", "x (a) S 1"]) strictEqual(parseProcStat(text), undefined, text);
});

Deno.test("/proc/PID/stat is read for this process, and is undefined for a nonexistent one", async () => {
  const self = await readProcStat(Deno.pid);
  strictEqual(self?.pid, Deno.pid);
  strictEqual(self?.parentPid, Deno.ppid);
  strictEqual(await readProcStat(2 ** 22 + 1), undefined);
});

Deno.test("a stopped child has state T in /proc/PID/stat", async () => {
  const child = new Deno.Command("sleep", { args: ["60"] }).spawn();
  try {
    child.kill("SIGSTOP");
    await until("the child is stopped", async () => (await readProcStat(child.pid))?.state === "T");
  } finally {
    child.kill("SIGKILL");
    await child.status;
  }
});

Deno.test("the boot id is read from /proc, and is undefined without it", async () => {
  await using dir = tempDir();
  match(await readBootId() ?? "", /^[0-9a-f-]{36}$/);
  strictEqual(await readBootId(dir.path), undefined);
});
