import { register } from "../faults/support/scenario.ts";
import { scenarios } from "./scenarios/draining.ts";

register(scenarios);
