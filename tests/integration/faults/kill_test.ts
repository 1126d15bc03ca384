import { registerScenarios } from "./support/scenario.ts";
import { scenarios } from "./scenarios/kill.ts";

registerScenarios(scenarios);
