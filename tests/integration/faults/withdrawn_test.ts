import { register } from "./support/scenario.ts";
import { scenarios } from "./scenarios/withdrawn.ts";

register(scenarios);
