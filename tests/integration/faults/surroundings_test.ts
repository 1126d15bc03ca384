import { register } from "./support/scenario.ts";
import { scenarios } from "./scenarios/surroundings.ts";

register(scenarios);
