import { register } from "../faults/support/scenario.ts";
import { scenarios } from "./scenarios/marker.ts";

register(scenarios);
