import { registerScenarios } from "../faults/support/scenario.ts";
import { scenarios } from "./scenarios/draining.ts";

registerScenarios(scenarios);
