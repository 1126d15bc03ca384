import { accessSync, constants } from "node:fs";
import { standInProgram } from "../native/stand_in/location.ts";
import { type CheckResult, ok, warn } from "./check.ts";

/**
 * Checks that the stand-in program, which replaces a predecessor that dies while draining, is installed next to this
 * executable.
 */
export function checkStandIn(program: string = standInProgram()): CheckResult {
  try {
    accessSync(program, constants.X_OK);
    return ok(`${program} is there for a predecessor that dies while it drains`);
  } catch (error) {
    const why = (error as { code?: string }).code === "ENOENT" ? "is not there" : "can't be executed";
    return warn(
      `${program} ${why}: a predecessor that dies while it drains takes the serving Envoy along`,
      "bring it with epochd install, or copy it there from where epochd came from",
    );
  }
}
