import { registerScenarios } from "./support/scenario.ts";
import { scenarios } from "./scenarios/predecessor_crash.ts";

registerScenarios(scenarios);
