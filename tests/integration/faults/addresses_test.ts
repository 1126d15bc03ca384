import { registerScenarios } from "./support/scenario.ts";
import { scenarios } from "./scenarios/addresses.ts";

registerScenarios(scenarios);
