import { register } from "../faults/support/scenario.ts";
import { scenarios } from "./scenarios/files.ts";

register(scenarios);
