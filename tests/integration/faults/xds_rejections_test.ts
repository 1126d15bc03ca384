import { registerScenarios } from "./support/scenario.ts";
import { scenarios } from "./scenarios/xds_rejections.ts";

registerScenarios(scenarios);
