import { ensureStandInExecutableBuilt } from "../../../tools/native/stand_in.ts";
import { registerScenarios } from "./support/scenario.ts";
import { scenarios } from "./scenarios/predecessor_crash.ts";

// Build epochd-stand-in, the helper that responds on a dead Envoy's hot restart socket, where an epochd that runs from
// source looks for it.
await ensureStandInExecutableBuilt();
registerScenarios(scenarios);
