import { register } from "../faults/support/scenario.ts";
import { scenarios } from "./scenarios/stopping.ts";

register(scenarios);
