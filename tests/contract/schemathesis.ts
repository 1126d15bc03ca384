/**
 * Installs a pinned version of schemathesis into a virtualenv in .tools/ when a test first needs it.
 *
 * @module
 */

import { tempDir } from "../support/tempdir.ts";

const pin = "schemathesis==4.32.5";
/** pip needs a minute on an idle machine, and several on a busy one. */
const INSTALL_TIMEOUT_MS = 15 * 60_000;
const root = decodeURIComponent(new URL("../../", import.meta.url).pathname);
const home = `${Deno.env.get("TOOLS_DIR") ?? `${root}.tools`}/schemathesis`;

/** Installs schemathesis if necessary. Returns the path of its executable, or the reason why it is unavailable. */
export async function installSchemathesis(): Promise<{ readonly path: string } | { readonly skipReason: string }> {
  const path = `${home}/bin/st`;
  if (await installedVersion(path) === pin) return { path };
  await using dir = tempDir();
  const log = dir.at("pip.log");
  try {
    await Deno.remove(home, { recursive: true }).catch(() => {});
    await runOrThrow(Deno.env.get("PYTHON") ?? "python3", ["-m", "venv", home]);
    await runOrThrow(`${home}/bin/python`, [
      "-m",
      "pip",
      "install",
      "--quiet",
      "--no-cache-dir",
      "--disable-pip-version-check",
      "--log",
      log,
      pin,
    ]);
  } catch (error) {
    return { skipReason: error instanceof Error ? error.message : String(error) };
  }
  return await installedVersion(path) === pin ? { path } : { skipReason: `${path} is not ${pin}` };
}

async function installedVersion(path: string): Promise<string | undefined> {
  try {
    const { success, stdout } = await new Deno.Command(path, { args: ["--version"], stdout: "piped", stderr: "null" })
      .output();
    const [, number] = /(\d+\.\d+\.\d+)/.exec(new TextDecoder().decode(stdout)) ?? [];
    return success && number !== undefined ? `schemathesis==${number}` : undefined;
  } catch {
    return undefined;
  }
}

async function runOrThrow(path: string, args: readonly string[]): Promise<void> {
  const signal = AbortSignal.timeout(INSTALL_TIMEOUT_MS);
  const command = new Deno.Command(path, { args: [...args], stdin: "null", stdout: "null", stderr: "piped", signal });
  const { success, stderr } = await command.output();
  if (success) return;
  const last = new TextDecoder().decode(stderr).trim().split("\n").at(-1) ?? "";
  throw new Error(`${path} ${args.slice(0, 3).join(" ")}: ${last}`);
}
