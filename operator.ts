/**
 * Entry point of `epochd-operator`.
 *
 * @module
 */

import { trustSystemCas } from "./lib/base/system_cas.ts";
import { main } from "./lib/operator/main.ts";

trustSystemCas();
const stop = new AbortController();
for (const signal of ["SIGTERM", "SIGINT"] as const) Deno.addSignalListener(signal, () => stop.abort());
try {
  Deno.exit(await main(Deno.args, stop.signal));
} catch (error) {
  const text = error instanceof Error ? error.stack ?? error.message : String(error);
  Deno.stderr.writeSync(new TextEncoder().encode(`epochd-operator: this is a bug, please report it: ${text}\n`));
  Deno.exit(70);
}
