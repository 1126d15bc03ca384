import { registerScenarios } from "./support/scenario.ts";
import { scenarios } from "./scenarios/crash.ts";

registerScenarios(scenarios);
