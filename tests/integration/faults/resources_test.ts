import { register } from "./support/scenario.ts";
import { scenarios } from "./scenarios/resources.ts";

register(scenarios);
