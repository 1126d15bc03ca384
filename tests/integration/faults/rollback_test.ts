import { register } from "./support/scenario.ts";
import { scenarios } from "./scenarios/rollback.ts";

register(scenarios);
