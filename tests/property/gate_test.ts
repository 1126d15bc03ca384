/**
 * Properties of the gate, under any order of edits, approvals and other gated changes.
 *
 * @module
 */

import assert from "node:assert/strict";
import fc from "fast-check";
import { currentServingEpoch } from "../../lib/core/envoys/running.ts";
import { DEFAULTS } from "../transcripts/settings.ts";
import { property } from "./check.ts";
import { SupervisorSimulation } from "./world/world.ts";
import { buildFileChange } from "../transcripts/script.ts";

const SETTINGS = { ...DEFAULTS, probationMs: 5_000, drainTimeMs: 1_000, parentShutdownTimeMs: 2_000, retryLimit: 0 };

const steps = fc.array(
  fc.record({
    afterMs: fc.oneof(fc.nat({ max: 30 }), fc.nat({ max: 3_000 })),
    action: fc.constantFrom("edit", "approve", "certificate", "setting"),
    digest: fc.constantFrom("b0", "b1", "b2", "b3"),
  }),
  { maxLength: 20, size: "max" },
);

property(
  "a bootstrap starts only after its approval, and an approved one serves eventually",
  fc.record({ seed: fc.nat(), steps }),
  { runs: 200 },
  ({ seed, steps }) => {
    const world = new SupervisorSimulation(SETTINGS, seed, false, { entries: [] });
    const everApproved = new Set(["b0"]);
    const approveOnly = (digestPrefix: string) => {
      everApproved.add(digestPrefix);
      world.submitEvent({ kind: "approvals", approvals: { entries: [{ digestPrefix }] } });
    };
    let edited = "b0";
    world.runFor(10_000);
    for (const [at, { afterMs, action, digest }] of steps.entries()) {
      if (action === "edit") world.editFile("bootstrap", edited = digest, "good");
      else if (action === "approve") approveOnly(digest);
      else if (action === "setting") world.changeFlags(`r${at}`);
      else world.submitEvent(buildFileChange("/cert.pem", "old", "new"));
      world.runFor(afterMs);
      for (const { plan } of world.envoys.all) assert.ok(everApproved.has(plan.bootstrap), plan.bootstrap);
    }
    approveOnly(edited);
    world.runFor(60_000);
    assert.equal(currentServingEpoch(world.state)?.plan.bootstrap, edited);
  },
);
