import { registerScenarios } from "./support/scenario.ts";
import { scenarios } from "./scenarios/kept_sockets.ts";

registerScenarios(scenarios);
