import { register } from "../faults/support/scenario.ts";
import { scenarios } from "./scenarios/killed.ts";

register(scenarios);
