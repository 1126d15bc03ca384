import { register } from "./support/scenario.ts";
import { scenarios } from "./scenarios/addresses.ts";

register(scenarios);
