/**
 * Computes the path of the epochd-relay executable.
 *
 * @module
 */

import { createHash } from "node:crypto";
import { dirname, join, resolve } from "node:path";
import { installedPath } from "./executable_upgrade.ts";

const NAME = "epochd-relay";
const SOURCES = ["relay.c", "admin_forwarder.h", "kept_sockets.h"];

/**
 * Returns the path of epochd-relay: next to the installed epochd or, when running from source, where
 * tools/native/relay.ts builds it.
 */
export function relayExecutablePath(): string {
  return Deno.build.standalone ? relayPathOf(Deno.execPath()) : relayBuildCachePath();
}

/** Returns the relay that an epochd executable uses. One that an upgrade has staged uses the installed relay. */
export function relayPathOf(executable: string): string {
  return join(dirname(installedPath(resolveSymlinks(executable))), NAME);
}

function resolveSymlinks(path: string): string {
  try {
    return Deno.realPathSync(path);
  } catch {
    // The running executable has been moved or replaced. The kernel's path for it has no symlink.
    return path;
  }
}

/**
 * Returns the cache path of epochd-relay when running from source. It includes the hash of the C source, because
 * several checkouts may share one tools directory.
 */
export function relayBuildCachePath(): string {
  const sources = SOURCES.map((name) => Deno.readTextFileSync(new URL(`../native/relay/${name}`, import.meta.url)));
  const digest = createHash("sha256").update(sources.join("")).digest("hex").slice(0, 16);
  const tools = Deno.env.get("TOOLS_DIR") ?? resolve(import.meta.dirname ?? ".", "../../.tools");
  return join(tools, "cache/relay", `${NAME}-${digest}`);
}
