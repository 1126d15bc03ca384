import { register } from "../faults/support/scenario.ts";
import { scenarios } from "./scenarios/watch_limit.ts";

register(scenarios);
