import assert from "node:assert/strict";
import { checkReadyMarker } from "../../../lib/native/probe/marker_check.ts";
import { runProbe } from "../../../lib/native/probe/main.ts";
import { tempDir } from "../../support/tempdir.ts";
import { createProbeCases } from "./cases.ts";

Deno.test("the probe gives the expected exit code and at most one line of output for every case", async (test) => {
  await using table = createProbeCases();
  for (const { name, args, exitCode, line } of table.cases.filter((probeCase) => probeCase.process === undefined)) {
    await test.step(name, () => {
      table.refresh();
      const result = runProbe(args, Date.now());
      assert.equal(result.exitCode, exitCode, `${result.stdout}${result.stderr}`);
      const [output, otherStream] = exitCode === 2 ? [result.stderr, result.stdout] : [result.stdout, result.stderr];
      assert.equal(otherStream, "");
      if (line === undefined) assert.equal(output, "");
      else assert.match(output.replace(/\n$/, ""), line);
      if (exitCode !== 0) assert.equal(output.split("\n").length, 2);
    });
  }
});

Deno.test("the probe accepts a marker of exactly the maximum age, but not one a millisecond older", async () => {
  await using dir = tempDir();
  const path = dir.write("marker", "");
  const writtenMs = 1_700_000_000_000;
  Deno.utimeSync(path, new Date(writtenMs), new Date(writtenMs));
  assert.equal(checkReadyMarker({ path, maxAgeMs: 10_000, nowMs: writtenMs + 10_000 }), undefined);
  assert.match(checkReadyMarker({ path, maxAgeMs: 10_000, nowMs: writtenMs + 10_001 }) ?? "", /too old by 1 ms/);
  assert.equal(checkReadyMarker({ path, maxAgeMs: 10_000, nowMs: writtenMs - 2_000 }), undefined);
  assert.match(checkReadyMarker({ path, maxAgeMs: 10_000, nowMs: writtenMs - 2_001 }) ?? "", /2001 ms in the future/);
});
