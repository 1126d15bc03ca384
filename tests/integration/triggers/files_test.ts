import { registerScenarios } from "../faults/support/scenario.ts";
import { scenarios } from "./scenarios/files.ts";

registerScenarios(scenarios);
