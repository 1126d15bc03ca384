import { registerScenarios } from "../faults/support/scenario.ts";
import { scenarios } from "./scenarios/coalescing.ts";

registerScenarios(scenarios);
