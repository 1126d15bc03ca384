import { register } from "../faults/support/scenario.ts";
import { scenarios } from "./scenarios/init.ts";

register(scenarios);
