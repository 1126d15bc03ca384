import { register } from "./support/scenario.ts";
import { scenarios } from "./scenarios/kill.ts";

register(scenarios);
