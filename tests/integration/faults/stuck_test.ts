import { register } from "./support/scenario.ts";
import { scenarios } from "./scenarios/stuck.ts";

register(scenarios);
