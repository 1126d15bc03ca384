import { registerScenarios } from "../faults/support/scenario.ts";
import { scenarios } from "./scenarios/jitter.ts";

registerScenarios(scenarios);
