import { registerScenarios } from "../faults/support/scenario.ts";
import { scenarios } from "./scenarios/streams.ts";

registerScenarios(scenarios);
