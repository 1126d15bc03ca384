// Owns: level and text of the facts about the gate of a fleet, one row a kind. Must not: write or filter.

import type { Fact } from "../../core/model/fact.ts";
import { showMs } from "../words.ts";
import type { Rows } from "./row.ts";

type GateFact = "gate_closed" | "gate_away" | "gate_passed" | "gate_kept" | "gate_left";

export const gateRows: Pick<Rows<Fact>, GateFact> = {
  gate_closed: {
    level: "info",
    fields: { why: "text" },
    message: (fact) => `handoff waits at the gate of the fleet: ${fact.why}`,
  },
  gate_away: {
    // At first it may be the gate's own restart.
    level: (fact) => fact.awayMs === 0 ? "warn" : "error",
    fields: { problem: "text", awayMs: "ms", policy: "text" },
    message: ({ problem, awayMs, policy }) => {
      const what = awayMs === 0 ? "the gate of the fleet does not answer" : `no answer for ${showMs(awayMs)}`;
      return `${what}, gate_when_unreachable is ${policy}: ${problem}`;
    },
  },
  gate_passed: {
    level: (fact) => fact.isAway ? "warn" : "info",
    fields: { waitedMs: "ms", isAway: "boolean" },
    message: ({ waitedMs, isAway }) =>
      isAway
        ? `handoff goes on without the gate of the fleet, after ${showMs(waitedMs)}`
        : `the gate of the fleet is open after ${showMs(waitedMs)}`,
  },
  gate_kept: {
    level: "error",
    fields: { why: "text" },
    message: (fact) => `this node keeps its place in the fleet, so that no other follows: ${fact.why}`,
  },
  gate_left: {
    level: "info",
    fields: { heldMs: "ms" },
    message: (fact) => `gave the place in the fleet back after ${showMs(fact.heldMs)}`,
  },
};
