import { registerScenarios } from "./support/scenario.ts";
import { scenarios } from "./scenarios/stuck.ts";

registerScenarios(scenarios);
