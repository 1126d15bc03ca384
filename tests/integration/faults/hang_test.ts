import { register } from "./support/scenario.ts";
import { scenarios } from "./scenarios/hang.ts";

register(scenarios);
