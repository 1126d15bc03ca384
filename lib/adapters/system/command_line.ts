import { basename } from "node:path";

/**
 * Returns epochd's command-line arguments. If epochd was invoked through a link or copy named `envoy`, the `envoy`
 * subcommand is prepended, so that epochd can replace the Envoy binary for an existing launcher.
 */
export function readCommandLineArguments(): readonly string[] {
  return basename(readArgv0()) === "envoy" ? ["envoy", ...Deno.args] : Deno.args;
}

function readArgv0(): string {
  try {
    return Deno.readTextFileSync("/proc/self/cmdline").split("\0", 1)[0]!;
  } catch {
    return "";
  }
}
