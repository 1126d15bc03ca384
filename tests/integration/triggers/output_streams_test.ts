import { registerScenarios } from "../faults/support/scenario.ts";
import { scenarios } from "./scenarios/output_streams.ts";

registerScenarios(scenarios);
