import { accessSync, constants } from "node:fs";
import { relayExecutablePath } from "../install/relay_location.ts";
import { type CheckResult, fail, ok } from "./check.ts";

/** Checks that epochd-relay, through which every hot restart goes, is installed next to this executable. */
export function checkRelayInstalled(program: string = relayExecutablePath()): CheckResult {
  try {
    accessSync(program, constants.X_OK);
    return ok(`${program} is installed`);
  } catch (error) {
    const why = (error as { code?: string }).code === "ENOENT" ? "is missing" : "cannot be executed";
    return fail(
      `${program} ${why}: no hot restart is possible`,
      "run epochd install, or copy it from the release that epochd came from",
    );
  }
}
