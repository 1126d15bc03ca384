import { registerScenarios } from "../faults/support/scenario.ts";
import { scenarios } from "./scenarios/supervisor_killed.ts";

registerScenarios(scenarios);
