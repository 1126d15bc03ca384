import { register } from "./support/scenario.ts";
import { scenarios } from "./scenarios/bootstrap.ts";

register(scenarios);
