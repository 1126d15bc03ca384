import { register } from "./support/scenario.ts";
import { scenarios } from "./scenarios/binary.ts";

register(scenarios);
