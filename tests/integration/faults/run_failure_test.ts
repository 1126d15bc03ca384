import { register } from "./support/scenario.ts";
import { scenarios } from "./scenarios/run_failure.ts";

register(scenarios);
