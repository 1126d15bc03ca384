import { registerScenarios } from "./support/scenario.ts";
import { scenarios } from "./scenarios/resources.ts";

registerScenarios(scenarios);
