import { register } from "../faults/support/scenario.ts";
import { scenarios } from "./scenarios/coalescing.ts";

register(scenarios);
