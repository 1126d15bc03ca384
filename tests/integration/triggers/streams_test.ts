import { register } from "../faults/support/scenario.ts";
import { scenarios } from "./scenarios/streams.ts";

register(scenarios);
