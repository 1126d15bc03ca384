import { register } from "../faults/support/scenario.ts";
import { scenarios } from "./scenarios/clock.ts";

register(scenarios);
