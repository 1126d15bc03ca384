import { registerScenarios } from "../faults/support/scenario.ts";
import { scenarios } from "./scenarios/control_plane.ts";

registerScenarios(scenarios);
