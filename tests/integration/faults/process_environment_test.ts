import { registerScenarios } from "./support/scenario.ts";
import { scenarios } from "./scenarios/process_environment.ts";

registerScenarios(scenarios);
