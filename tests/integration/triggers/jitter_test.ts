import { register } from "../faults/support/scenario.ts";
import { scenarios } from "./scenarios/jitter.ts";

register(scenarios);
