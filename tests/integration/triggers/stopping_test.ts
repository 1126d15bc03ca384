import { registerScenarios } from "../faults/support/scenario.ts";
import { scenarios } from "./scenarios/stopping.ts";

registerScenarios(scenarios);
