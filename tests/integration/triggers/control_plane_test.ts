import { register } from "../faults/support/scenario.ts";
import { scenarios } from "./scenarios/control_plane.ts";

register(scenarios);
