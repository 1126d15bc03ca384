import { register } from "./support/scenario.ts";
import { scenarios } from "./scenarios/death.ts";

register(scenarios);
