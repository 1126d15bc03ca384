import assert from "node:assert/strict";
import { watchApprovalFile } from "../../../../lib/adapters/gate/approval_file.ts";
import type { Approvals } from "../../../../lib/core/model/gate.ts";
import { tempDir } from "../../../support/tempdir.ts";

const DIGEST = "0123456789abcdef".repeat(4);

async function readApprovals(path: string): Promise<Approvals> {
  const { promise, resolve } = Promise.withResolvers<Approvals>();
  return await promise.finally(watchApprovalFile(path, resolve).close);
}

Deno.test("an approval file lists digests, their first 12 digits or *, each with an optional mark", async () => {
  await using directory = tempDir();
  assert.deepEqual(await readApprovals(directory.write("empty", "")), { entries: [] });
  assert.deepEqual(await readApprovals(directory.write("full", `${DIGEST},0123456789ab@2\n*@again\n`)), {
    entries: [
      { digestPrefix: DIGEST, mark: undefined },
      { digestPrefix: "0123456789ab", mark: "2" },
      { digestPrefix: "", mark: "again" },
    ],
  });
});

Deno.test("an approval file that is unreadable, too large or invalid approves nothing", async () => {
  await using directory = tempDir();
  const cases = [
    [directory.at("missing"), /no such file/i],
    ["/dev/zero", /not a regular file/],
    [directory.write("large", "* ".repeat(40_000)), /65536/],
    [directory.write("word", "* latest"), /contains "latest", expected bootstrap digests or \*$/],
    [directory.write("short", "0123456789a"), /contains "0123456789a"/],
  ] as const;
  for (const [path, expected] of cases) {
    const { entries, problem } = await readApprovals(path);
    assert.deepEqual(entries, []);
    assert.match(String(problem), expected);
  }
});
