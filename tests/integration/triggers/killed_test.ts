import { registerScenarios } from "../faults/support/scenario.ts";
import { scenarios } from "./scenarios/killed.ts";

registerScenarios(scenarios);
