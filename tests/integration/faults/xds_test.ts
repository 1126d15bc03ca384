import { register } from "./support/scenario.ts";
import { scenarios } from "./scenarios/xds.ts";

register(scenarios);
