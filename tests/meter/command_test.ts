/**
 * Tests how the epochd-bench command handles Ctrl-C and invalid options.
 *
 * @module
 */
import assert from "node:assert/strict";
import { isAlive } from "../support/system/procfs.ts";
import { tempDir } from "../support/tempdir.ts";

const main = decodeURIComponent(new URL("../../bench/meter/main.ts", import.meta.url).pathname);

Deno.test("Ctrl-C makes epochd-bench stop all its processes without writing a report", async () => {
  await using directory = tempDir();
  const child = new Deno.Command(Deno.execPath(), {
    args: ["run", "-A", "--quiet", main, "restart", "--program", "source", "--out", directory.at("out")],
    env: { TMPDIR: directory.path },
    stdin: "null",
    stdout: "null",
    stderr: "piped",
  }).spawn();
  const marks: string[] = [];
  for await (const text of child.stderr.pipeThrough(new TextDecoderStream())) {
    marks.push(text);
    if (!/handoff 1/.test(text)) continue;
    child.kill("SIGINT");
  }
  const { code } = await child.status;
  assert.equal(code, 130, marks.join(""));
  assert.match(marks.join(""), /interrupted by SIGINT/);
  const findLeftovers = () => findProcessesUsingPath(directory.path);
  assert.deepEqual(findLeftovers(), []);
  assert.deepEqual([...Deno.readDirSync(directory.at("out"))], []);
});

/** Returns the pids of running processes whose command line contains `path`. */
function findProcessesUsingPath(path: string): number[] {
  return [...Deno.readDirSync("/proc")].map(({ name }) => Number(name)).filter((pid) => {
    if (!(pid > 0) || pid === Deno.pid || !isAlive(pid)) return false;
    try {
      return Deno.readTextFileSync(`/proc/${pid}/cmdline`).includes(path);
    } catch {
      return false;
    }
  });
}

for (
  const [args, message] of [
    [["--handoffs", "none"], /^--handoffs none: expected a whole number from 1 to 10000$/],
    [
      ["--json", "/nowhere/report.json"],
      /^--json \/nowhere\/report\.json: expected a file in a directory that exists: /,
    ],
    [["--json", "/tmp"], /^--json \/tmp: expected a file in a directory/],
    [["--out", "/proc/version/x"], /^--out \/proc\/version\/x: cannot create the directory: /],
  ] as const
) {
  Deno.test(`epochd-bench ${args.join(" ")} exits with 2 and a one-line error`, async () => {
    const { code, stdout, stderr } = await new Deno.Command(Deno.execPath(), {
      args: ["run", "-A", "--quiet", main, "restart", ...args],
      stdin: "null",
    }).output();
    const decoder = new TextDecoder();
    assert.deepEqual([code, decoder.decode(stdout)], [2, ""]);
    const [line = "", ...more] = decoder.decode(stderr).trimEnd().split("\n");
    assert.match(line.replace(/^epochd-bench: /, ""), message);
    assert.deepEqual(more, []);
  });
}
