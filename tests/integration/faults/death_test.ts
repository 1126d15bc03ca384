import { registerScenarios } from "./support/scenario.ts";
import { scenarios } from "./scenarios/death.ts";

registerScenarios(scenarios);
