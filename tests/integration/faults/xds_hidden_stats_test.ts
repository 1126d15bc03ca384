import { registerScenarios } from "./support/scenario.ts";
import { scenarios } from "./scenarios/xds_hidden_stats.ts";

registerScenarios(scenarios);
