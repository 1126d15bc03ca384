import { registerScenarios } from "../faults/support/scenario.ts";
import { scenarios } from "./scenarios/marker.ts";

registerScenarios(scenarios);
