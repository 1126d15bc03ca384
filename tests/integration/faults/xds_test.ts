import { registerScenarios } from "./support/scenario.ts";
import { scenarios } from "./scenarios/xds.ts";

registerScenarios(scenarios);
