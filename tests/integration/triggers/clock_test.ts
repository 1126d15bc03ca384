import { registerScenarios } from "../faults/support/scenario.ts";
import { scenarios } from "./scenarios/clock.ts";

registerScenarios(scenarios);
