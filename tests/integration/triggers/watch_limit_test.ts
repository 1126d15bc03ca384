import { registerScenarios } from "../faults/support/scenario.ts";
import { scenarios } from "./scenarios/watch_limit.ts";

registerScenarios(scenarios);
