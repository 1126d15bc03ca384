import { registerScenarios } from "./support/scenario.ts";
import { scenarios } from "./scenarios/rollback.ts";

registerScenarios(scenarios);
