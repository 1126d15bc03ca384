import { accessSync, constants } from "node:fs";
import { standInExecutablePath } from "../native/stand_in/location.ts";
import { type CheckResult, ok, warn } from "./check.ts";

/**
 * Checks that the stand-in program is installed next to this executable. The stand-in is a helper process that answers
 * hot restart RPCs in place of an old Envoy that dies while draining.
 */
export function checkStandInHelperInstalled(program: string = standInExecutablePath()): CheckResult {
  try {
    accessSync(program, constants.X_OK);
    return ok(`${program} is installed, and protects the serving Envoy if its draining predecessor dies`);
  } catch (error) {
    const why = (error as { code?: string }).code === "ENOENT" ? "is missing" : "cannot be executed";
    return warn(
      `${program} ${why}: the serving Envoy will abort if its draining predecessor dies`,
      "run epochd install, or copy it from the release that epochd came from",
    );
  }
}
