import { registerScenarios } from "./support/scenario.ts";
import { scenarios } from "./scenarios/external_drain.ts";

registerScenarios(scenarios);
