import { provideStandIn } from "../../../tools/native/stand_in.ts";
import { registerScenarios } from "./support/scenario.ts";
import { scenarios } from "./scenarios/predecessor_crash.ts";

// Build epochd-stand-in at the path where an epochd that runs from source expects it.
await provideStandIn();
registerScenarios(scenarios);
