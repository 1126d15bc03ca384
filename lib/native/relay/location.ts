/**
 * Computes the path of the epochd-relay executable.
 *
 * @module
 */

import { createHash } from "node:crypto";
import { dirname, join, resolve } from "node:path";
import { existsSync } from "node:fs";
import { launcherPath } from "../launch/launcher.ts";

const NAME = "epochd-relay";
const SOURCES = ["./relay.c", "./admin_forwarder.h", "./kept_sockets.h"];

/**
 * Returns the path of epochd-relay: next to the epochd executable or, when running from source, where
 * tools/native/relay.ts builds it.
 */
export function relayExecutablePath(): string {
  if (!Deno.build.standalone) return relayBuildCachePath();
  // After an upgrade, epochd runs from a staging directory that has been removed. The launcher is the installed one.
  const own = join(dirname(Deno.execPath()), NAME);
  return existsSync(own) ? own : join(dirname(launcherPath()), NAME);
}

/**
 * Returns the cache path of epochd-relay when running from source. It includes the hash of the C source, because
 * several checkouts may share one tools directory.
 */
export function relayBuildCachePath(): string {
  const sources = SOURCES.map((name) => Deno.readTextFileSync(new URL(name, import.meta.url)));
  const digest = createHash("sha256").update(sources.join("")).digest("hex").slice(0, 16);
  const tools = Deno.env.get("TOOLS_DIR") ?? resolve(import.meta.dirname ?? ".", "../../../.tools");
  return join(tools, "cache/relay", `${NAME}-${digest}`);
}
