import { registerScenarios } from "./support/scenario.ts";
import { scenarios } from "./scenarios/binary.ts";

registerScenarios(scenarios);
