/**
 * Tests the gate that reads approved bootstrap digests from a file. The running bootstrap is always approved.
 *
 * @module
 */

import assert from "node:assert/strict";
import { ApprovalFile } from "../../../../lib/adapters/gate/approval_file.ts";
import { sha256 } from "../../../../lib/base/content.ts";
import { refusal } from "../../../../lib/core/model/refusal.ts";
import { tempDir } from "../../../support/tempdir.ts";

const OTHER = "0123456789abcdef".repeat(4);

Deno.test("a new bootstrap is approved only if the approval file lists its digest or *", async () => {
  await using directory = tempDir();
  const [bootstrapPath, path] = [directory.at("envoy.yaml"), directory.at("approved")];
  Deno.writeTextFileSync(bootstrapPath, "admin: {}\n");
  const digest = sha256("admin: {}\n");
  const file = new ApprovalFile(path, () => bootstrapPath);
  const checkApproval = async (text: string) => {
    Deno.writeTextFileSync(path, text);
    return await file.requestApproval(OTHER);
  };
  assert.equal((await file.requestApproval(OTHER)).kind, "away");
  const open = { kind: "open", digest };
  assert.deepEqual(await file.requestApproval(digest), open);
  for (const text of [digest, digest.slice(0, 12), `${OTHER},${digest}`, `${OTHER}\n${digest}\n`, "*"]) {
    assert.deepEqual(await checkApproval(text), open, text);
  }
  const checkApprovalAfterRefusal = async (text: string, mark?: string) => {
    Deno.writeTextFileSync(path, text);
    const rolledBack = { path: "/envoy.yaml", digest, refusal: refusal("probation_failed", "x"), mark };
    const result = await file.requestApproval(OTHER, rolledBack);
    return result.kind === "open" ? result.mark : result.kind;
  };
  assert.deepEqual([
    await checkApprovalAfterRefusal(digest),
    await checkApprovalAfterRefusal("*"),
    await checkApprovalAfterRefusal(`${digest}@1`),
  ], ["closed", "closed", "1"]);
  assert.deepEqual([
    await checkApprovalAfterRefusal(`${digest}@1`, "1"),
    await checkApprovalAfterRefusal(`${digest},${digest}@2`, "1"),
  ], ["closed", "2"]);
  const notApprovedMessage = (names: string) =>
    `bootstrap ${digest.slice(0, 12)} is not approved yet; ${path} lists ${names}`;
  assert.deepEqual(await checkApproval(""), { kind: "closed", why: notApprovedMessage("none") });
  assert.deepEqual(await checkApproval(OTHER), { kind: "closed", why: notApprovedMessage("0123456789ab") });
  const problem = `${path} contains "latest", expected bootstrap digests or *`;
  assert.deepEqual(await checkApproval(`${digest} latest`), { kind: "away", problem });
});
