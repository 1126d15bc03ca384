import { registerScenarios } from "./support/scenario.ts";
import { scenarios } from "./scenarios/surroundings.ts";

registerScenarios(scenarios);
