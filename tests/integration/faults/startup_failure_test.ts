import { registerScenarios } from "./support/scenario.ts";
import { scenarios } from "./scenarios/startup_failure.ts";

registerScenarios(scenarios);
