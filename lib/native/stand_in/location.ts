/**
 * Computes the path of the epochd-stand-in executable.
 *
 * @module
 */

import { createHash } from "node:crypto";
import { dirname, join, resolve } from "node:path";

const NAME = "epochd-stand-in";

/**
 * Returns the path of epochd-stand-in: next to the epochd executable or, when running from source, where
 * tools/native/stand_in.ts builds it.
 */
export function standInExecutablePath(): string {
  return Deno.build.standalone ? join(dirname(Deno.realPathSync(Deno.execPath())), NAME) : standInBuildCachePath();
}

/**
 * Returns the cache path of epochd-stand-in when running from source. It includes the hash of the C source, because
 * several checkouts may share one tools directory.
 */
export function standInBuildCachePath(): string {
  const source = Deno.readFileSync(new URL("./stand_in.c", import.meta.url));
  const digest = createHash("sha256").update(source).digest("hex").slice(0, 16);
  const tools = Deno.env.get("TOOLS_DIR") ?? resolve(import.meta.dirname ?? ".", "../../../.tools");
  return join(tools, "cache/stand_in", `${NAME}-${digest}`);
}
