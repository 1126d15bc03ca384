import { register } from "./support/scenario.ts";
import { scenarios } from "./scenarios/segment.ts";

register(scenarios);
