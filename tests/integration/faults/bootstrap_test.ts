import { registerScenarios } from "./support/scenario.ts";
import { scenarios } from "./scenarios/bootstrap.ts";

registerScenarios(scenarios);
