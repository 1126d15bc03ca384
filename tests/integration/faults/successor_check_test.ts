import { registerScenarios } from "./support/scenario.ts";
import { scenarios } from "./scenarios/successor_check.ts";

registerScenarios(scenarios);
