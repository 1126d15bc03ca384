import { refuseUpgrade, type UpgradeRefusal } from "../../runtime/upgrade/upgrade_status.ts";
import { runBounded } from "../processes/bounded_run.ts";
import { ELF_HEADER_BYTES, elfSize, foreignHeader } from "../binary_store/elf.ts";
import { reason } from "../../base/errors.ts";

const RUN_MS = 20_000;
/** Matches the dynamic loader's error for a missing shared library (exit code 127). */
const LIBRARY = /error while loading shared libraries: ([^:]+):/;

export type CheckedFile =
  | { readonly kind: "usable"; readonly version: string }
  | { readonly kind: "refused"; readonly refusal: UpgradeRefusal };

/**
 * Checks that `path` is an epochd executable that runs on this machine, and returns the version that its `--version`
 * prints.
 */
export async function checkEpochd(path: string): Promise<CheckedFile> {
  const wrong = await lookAt(path);
  if (wrong !== undefined) return wrong;
  const ran = await runBounded(path, ["--version"], { timeoutMs: RUN_MS, signal: new AbortController().signal });
  switch (ran.kind) {
    case "aborted":
    case "timeout":
      return refuseUpgrade("executable_fails", `${path} --version did not exit within ${RUN_MS / 1000} s`);
    case "failed":
      return ran.error instanceof Deno.errors.PermissionDenied
        ? refuseUpgrade("executable_not_executable", notExecutable(path))
        : refuseUpgrade("executable_fails", `cannot run ${path}: ${reason(ran.error)}`);
    case "ended":
      return judge(path, ran.code, ran.stdout, ran.stderr);
  }
}

function judge(path: string, code: number, stdout: string, stderr: string): CheckedFile {
  const library = LIBRARY.exec(stderr)?.[1];
  if (library !== undefined) {
    const detail =
      `${path} cannot load ${library}: expected it next to the executable, where \`epochd install\` puts it`;
    return refuseUpgrade("executable_fails", detail);
  }
  if (code !== 0) {
    const said = stderr.trim().split("\n")[0]?.slice(0, 200) ?? "";
    return refuseUpgrade("executable_fails", `${path} --version exited with ${code}${said === "" ? "" : `: ${said}`}`);
  }
  const version = /^epochd (\S+) \(.*\)\n?$/.exec(stdout)?.[1];
  if (version !== undefined) return { kind: "usable", version };
  const shown = JSON.stringify(stdout.slice(0, 80));
  return refuseUpgrade(
    "executable_wrong",
    `${path} --version printed ${shown}, expected \`epochd VERSION (deno ...)\``,
  );
}

async function lookAt(path: string): Promise<Extract<CheckedFile, { kind: "refused" }> | undefined> {
  try {
    const info = await Deno.stat(path);
    if (!info.isFile) return refuseUpgrade("executable_wrong", `${path} is not a regular file`);
    if (((info.mode ?? 0) & 0o111) === 0) return refuseUpgrade("executable_not_executable", notExecutable(path));
    using file = await Deno.open(path);
    const bytes = new Uint8Array(ELF_HEADER_BYTES);
    const header = bytes.subarray(0, await file.read(bytes) ?? 0);
    const foreign = header[0] === 0x23 ? "a script, not an executable" : foreignHeader(header, Deno.build.arch);
    if (foreign !== undefined) return refuseUpgrade("executable_wrong", `${path}: ${foreign}`);
    const least = elfSize(header);
    if (info.size >= least) return undefined;
    return refuseUpgrade("executable_wrong", `${path} is truncated: ${info.size} bytes, expected ${least} or more`);
  } catch (error) {
    if (error instanceof Deno.errors.NotFound) return refuseUpgrade("executable_missing", `${path} does not exist`);
    if (error instanceof Deno.errors.PermissionDenied) {
      return refuseUpgrade("executable_not_executable", `${path} cannot be read by uid ${Deno.uid()}`);
    }
    return refuseUpgrade("executable_missing", `cannot access ${path}: ${reason(error)}`);
  }
}

function notExecutable(path: string): string {
  return `${path} cannot be executed by uid ${Deno.uid()}: expected mode 0755, on a file system without noexec`;
}
