import assert from "node:assert/strict";
import { dirname, join } from "node:path";
import { manifestName } from "../../lib/install/manifest.ts";
import { INPUTS } from "../../tools/compile.ts";
import { projectDir, toolsDir } from "../../tools/toolchain.ts";
import { tempDir } from "../support/tempdir.ts";

/**
 * Builds epochd in a new temporary directory and returns its SHA256SUMS. Comments in the bundle contain package paths
 * relative to the project, so both builds must be at the same directory depth. A normal clone keeps its packages in
 * .tools/, so its location does not matter.
 */
async function compileInTempDirAndReadManifest(): Promise<string> {
  await using directory = tempDir();
  for (const input of [...INPUTS, "tools/toolchain.ts"]) {
    await Deno.mkdir(dirname(directory.at(input)), { recursive: true });
    await runOrThrow("cp", ["-r", join(projectDir, input), directory.at(input)]);
  }
  await runOrThrow(Deno.execPath(), ["run", "-A", "--quiet", directory.at("tools/compile.ts")], {
    TOOLS_DIR: toolsDir,
    EPOCHD_COMMIT: "one",
  });
  return await Deno.readTextFile(directory.at("dist", manifestName));
}

async function runOrThrow(command: string, args: readonly string[], env: Record<string, string> = {}): Promise<void> {
  const { success, stderr } = await new Deno.Command(command, { args: [...args], env, stdin: "null" }).output();
  assert.ok(success, new TextDecoder().decode(stderr));
}

Deno.test("two builds in different directories are byte-identical", async () => {
  assert.equal(await compileInTempDirAndReadManifest(), await compileInTempDirAndReadManifest());
});
