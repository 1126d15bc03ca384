import { registerScenarios } from "./support/scenario.ts";
import { scenarios } from "./scenarios/withdrawn.ts";

registerScenarios(scenarios);
