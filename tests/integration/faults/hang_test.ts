import { registerScenarios } from "./support/scenario.ts";
import { scenarios } from "./scenarios/hang.ts";

registerScenarios(scenarios);
