/**
 * Entry point of `epochd`.
 *
 * @module
 */

import { resetInheritedSignals } from "./lib/adapters/system/inherited_signals.ts";
import { readCommandLineArguments } from "./lib/adapters/system/command_line.ts";
import { main } from "./lib/app/main.ts";

/**
 * Timeout for writing a crash report, in case stderr is blocked. The write is asynchronous because a synchronous one
 * would wait for the logger's pending write.
 */
const REPORT_TIMEOUT_MS = 1_000;

async function reportBugAndExit(error: unknown): Promise<never> {
  const text = error instanceof Error ? error.stack ?? error.message : String(error);
  const written = Deno.stderr.write(new TextEncoder().encode(`epochd: this is a bug, please report it: ${text}\n`));
  await Promise.race([written.catch(() => {}), new Promise((resolve) => setTimeout(resolve, REPORT_TIMEOUT_MS))]);
  Deno.exit(70);
}

// Without preventDefault, Deno would print the error synchronously and exit with 1.
addEventListener("error", (event) => {
  event.preventDefault();
  void reportBugAndExit(event.error);
});
addEventListener("unhandledrejection", (event) => {
  event.preventDefault();
  void reportBugAndExit(event.reason);
});

const problem = resetInheritedSignals();
if (problem !== undefined) {
  Deno.stderr.writeSync(new TextEncoder().encode(`error: ${problem}\n`));
  Deno.exit(2);
}

try {
  Deno.exit(await main(readCommandLineArguments()));
} catch (error) {
  await reportBugAndExit(error);
}
