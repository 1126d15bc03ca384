import { registerScenarios } from "./support/scenario.ts";
import { scenarios } from "./scenarios/run_failure.ts";

registerScenarios(scenarios);
