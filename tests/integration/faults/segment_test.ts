import { registerScenarios } from "./support/scenario.ts";
import { scenarios } from "./scenarios/segment.ts";

registerScenarios(scenarios);
