import { refuseUpgrade, type UpgradeRefusal } from "../../runtime/upgrade/upgrade_status.ts";
import { runProgramWithTimeout } from "../system/run_with_timeout.ts";
import { ELF_HEADER_BYTES, findElfHeaderProblem, minimumElfSize } from "../files/elf.ts";
import { describeError } from "../../base/errors.ts";
import { readAndHashFile } from "../../base/content.ts";

const VERSION_TIMEOUT_MS = 20_000;
/** Matches the dynamic loader's error for a missing shared library (exit code 127). */
const MISSING_LIBRARY = /error while loading shared libraries: ([^:]+):/;

export type EpochdCheckResult =
  | { readonly kind: "usable"; readonly version: string }
  | { readonly kind: "refused"; readonly refusal: UpgradeRefusal };

/**
 * Checks that `path` is an epochd executable that runs on this machine, and returns the version that its `--version`
 * prints.
 */
export async function checkExecutableAndReadVersion(path: string): Promise<EpochdCheckResult> {
  const refused = await checkExecutableFile(path);
  if (refused !== undefined) return refused;
  const result = await runProgramWithTimeout(path, ["--version"], {
    timeoutMs: VERSION_TIMEOUT_MS,
    signal: new AbortController().signal,
  });
  switch (result.kind) {
    case "aborted":
    case "timeout":
      return refuseUpgrade("executable_fails", `${path} --version did not exit within ${VERSION_TIMEOUT_MS / 1000} s`);
    case "failed":
      return result.error instanceof Deno.errors.PermissionDenied
        ? refuseUpgrade("executable_not_executable", describeNotExecutable(path))
        : refuseUpgrade("executable_fails", `cannot run ${path}: ${describeError(result.error)}`);
    case "ended":
      return parseVersionOutput(path, result.code, result.stdout, result.stderr);
  }
}

/**
 * Refuses an epochd that would run with the epochd-relay of another version.
 *
 * @param relay The path of the relay that it would use.
 */
export async function checkRelayOf(path: string, relay: string): Promise<EpochdCheckResult | undefined> {
  const { signal } = new AbortController();
  const result = await runProgramWithTimeout(path, ["version"], { timeoutMs: VERSION_TIMEOUT_MS, signal });
  const expected = result.kind === "ended" ? /^relay: (\S+)$/m.exec(result.stdout)?.[1] : undefined;
  const found = await readAndHashFile(relay);
  if (found.kind === "read" && found.digest === expected) return undefined;
  return refuseUpgrade(
    "executable_wrong",
    `${relay} is ${found.kind === "read" ? "from another version than" : "needed by"} ${path}: ` +
      "run `epochd install --to DIR` of the new version, and then upgrade to the installed epochd",
  );
}

function parseVersionOutput(path: string, code: number, stdout: string, stderr: string): EpochdCheckResult {
  const library = MISSING_LIBRARY.exec(stderr)?.[1];
  if (library !== undefined) {
    const detail =
      `${path} cannot load ${library}: expected it next to the executable, where \`epochd install\` puts it`;
    return refuseUpgrade("executable_fails", detail);
  }
  if (code !== 0) {
    const firstErrorLine = stderr.trim().split("\n")[0]?.slice(0, 200) ?? "";
    return refuseUpgrade(
      "executable_fails",
      `${path} --version exited with ${code}${firstErrorLine === "" ? "" : `: ${firstErrorLine}`}`,
    );
  }
  const version = /^epochd (\S+) \(.*\)\n?$/.exec(stdout)?.[1];
  if (version !== undefined) return { kind: "usable", version };
  const shown = JSON.stringify(stdout.slice(0, 80));
  return refuseUpgrade(
    "executable_wrong",
    `${path} --version printed ${shown}, expected \`epochd VERSION (deno ...)\``,
  );
}

async function checkExecutableFile(path: string): Promise<Extract<EpochdCheckResult, { kind: "refused" }> | undefined> {
  try {
    const info = await Deno.stat(path);
    if (!info.isFile) return refuseUpgrade("executable_wrong", `${path} is not a regular file`);
    if (((info.mode ?? 0) & 0o111) === 0) {
      return refuseUpgrade("executable_not_executable", describeNotExecutable(path));
    }
    using file = await Deno.open(path);
    const bytes = new Uint8Array(ELF_HEADER_BYTES);
    const header = bytes.subarray(0, await file.read(bytes) ?? 0);
    const headerProblem = header[0] === 0x23
      ? "a script, not an executable"
      : findElfHeaderProblem(header, Deno.build.arch);
    if (headerProblem !== undefined) return refuseUpgrade("executable_wrong", `${path}: ${headerProblem}`);
    const minimumSize = minimumElfSize(header);
    if (info.size >= minimumSize) return undefined;
    return refuseUpgrade(
      "executable_wrong",
      `${path} is truncated: ${info.size} bytes, expected ${minimumSize} or more`,
    );
  } catch (error) {
    if (error instanceof Deno.errors.NotFound) return refuseUpgrade("executable_missing", `${path} does not exist`);
    if (error instanceof Deno.errors.PermissionDenied) {
      return refuseUpgrade("executable_not_executable", `${path} cannot be read by uid ${Deno.uid()}`);
    }
    return refuseUpgrade("executable_missing", `cannot access ${path}: ${describeError(error)}`);
  }
}

function describeNotExecutable(path: string): string {
  return `${path} cannot be executed by uid ${Deno.uid()}: expected mode 0755, on a file system without noexec`;
}
