/**
 * Entry point of `epochd-probe`. The probe runs every 2 s, so import nothing but lib/native/probe.
 *
 * @module
 */

import { runProbe } from "./lib/native/probe/main.ts";

const { exitCode, stdout, stderr, waitsForSignal } = runProbe(Deno.args);
if (waitsForSignal) {
  await new Promise<void>((resolve) => {
    for (const signal of ["SIGTERM", "SIGINT"] as const) Deno.addSignalListener(signal, resolve);
  });
}
try {
  if (stdout !== "") Deno.stdout.writeSync(new TextEncoder().encode(stdout));
  if (stderr !== "") Deno.stderr.writeSync(new TextEncoder().encode(stderr));
} catch { /* Ignore write errors: kubelet needs only the exit code. */ }
Deno.exit(exitCode);
