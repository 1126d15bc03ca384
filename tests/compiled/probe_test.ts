/**
 * Runs the native and the portable probe executables against the same table of cases.
 *
 * @module
 */
import assert from "node:assert/strict";
import { join } from "node:path";
import { compile, distDir } from "../../tools/compile.ts";
import { createProbeCases, type ProbeCase } from "../unit/native/cases.ts";

interface ProbeOutput {
  readonly code: number;
  readonly stdout: string;
  readonly stderr: string;
}

const forms = ["epochd-probe", "epochd-probe-portable"] as const;

for (const form of forms) {
  Deno.test(`${form} passes every case in the table`, async (test) => {
    await compile();
    await using copy = await copyProbesToPublicDir();
    await using table = createProbeCases();
    for (const probeCase of table.cases) {
      const { name, exitCode, line, isNativeOnly } = probeCase;
      const isSkipped = needsRootButIsUnprivileged(probeCase);
      await test.step({
        name: `${name}${isSkipped ? " (needs root)" : ""}`,
        ignore: isSkipped,
        async fn() {
          table.refresh();
          const { code, stdout, stderr } = await runProbe(copy.at(form), probeCase);
          if (isNativeOnly && form === "epochd-probe-portable") {
            assert.equal(code, 101, "Deno now handles this case: remove isNativeOnly from the table");
            return;
          }
          assert.equal(code, exitCode, `${stdout}${stderr}`);
          const [output, otherOutput] = exitCode === 2 ? [stderr, stdout] : [stdout, stderr];
          assert.equal(otherOutput, "");
          if (line === undefined) assert.equal(output, "");
          else assert.match(output.replace(/\n$/, ""), line);
          if (exitCode !== 0 && line !== undefined) assert.equal(output.split("\n").length, 2);
        },
      });
    }
  });
}

Deno.test("both probes print the same output, apart from timings and the runtime name", async () => {
  await compile();
  await using copy = await copyProbesToPublicDir();
  await using table = createProbeCases();
  for (const probeCase of table.cases) {
    if (probeCase.isNativeOnly || needsRootButIsUnprivileged(probeCase)) continue;
    table.refresh();
    const native = await runProbe(copy.at("epochd-probe"), probeCase);
    const portable = await runProbe(copy.at("epochd-probe-portable"), probeCase);
    assert.deepEqual(maskVariableOutput(native), maskVariableOutput(portable), probeCase.name);
  }
});

Deno.test("the native probe is small and statically linked", async () => {
  await compile();
  const bytes = await Deno.readFile(join(distDir, "epochd-probe"));
  assert.ok(bytes.length < 200_000, `${bytes.length} bytes`);
  const view = new DataView(bytes.buffer);
  const [table, size, count] = [
    Number(view.getBigUint64(32, true)),
    view.getUint16(54, true),
    view.getUint16(56, true),
  ];
  const kinds = Array.from({ length: count }, (_, at) => view.getUint32(table + at * size, true));
  const [interpreter, dynamic] = [3, 2];
  assert.ok(kinds.length > 0 && !kinds.includes(interpreter) && !kinds.includes(dynamic), `segments: ${kinds}`);
});

/** Copies both probes to a temporary directory from which any user can run them. */
async function copyProbesToPublicDir() {
  const path = await Deno.makeTempDir({ prefix: "epd-" });
  await Deno.chmod(path, 0o755);
  for (const name of [...forms, "libgcc_s.so.1"]) await Deno.copyFile(join(distDir, name), join(path, name));
  return {
    at: (name: string) => join(path, name),
    [Symbol.asyncDispose]: () => Deno.remove(path, { recursive: true }),
  };
}

function needsRootButIsUnprivileged({ process }: ProbeCase): boolean {
  return process?.uid !== undefined && Deno.uid() !== 0;
}

async function runProbe(path: string, { args, process }: ProbeCase): Promise<ProbeOutput> {
  const { uid, shell } = process ?? {};
  const command = shell === undefined
    ? new Deno.Command(path, { args: [...args], stdin: "null", uid, gid: uid })
    : new Deno.Command("sh", { args: ["-c", shell, "sh", path, ...args], stdin: "null" });
  const { code, stdout, stderr } = await command.output();
  const decoder = new TextDecoder("utf-8", { fatal: true });
  return { code, stdout: decoder.decode(stdout), stderr: decoder.decode(stderr) };
}

function maskVariableOutput({ code, stdout, stderr }: ProbeOutput): ProbeOutput {
  const ages = /\b\d+ ms(?= |:|$)/gm;
  return { code, stdout: stdout.replace(/ \((native|deno [\d.]+)\)$/m, "").replaceAll(ages, "N ms"), stderr };
}
