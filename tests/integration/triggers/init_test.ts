import { registerScenarios } from "../faults/support/scenario.ts";
import { scenarios } from "./scenarios/init.ts";

registerScenarios(scenarios);
