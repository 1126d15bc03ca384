import { deepStrictEqual } from "node:assert/strict";
import type { Fact } from "../../../lib/core/model/fact.ts";
import { replaceBinaryIdInFact, replaceBinaryIdsInStatus } from "../../../lib/runtime/service/shown_digests.ts";
import { servingStatus } from "../api/support/fake_control.ts";

const resolveDigest = (digest: string) => digest.replace("stat:1", "f00d");

Deno.test("stat-based binary ids are replaced by digests in the status and in facts, and other fields are untouched", () => {
  const epoch = { epoch: 0, attempt: 1, role: "newest", admin: "a", ageMs: 1, bootstrapDigest: "stat:1" } as const;
  const refusal = { name: "child_died", detail: "stat:1" } as const;
  const status = replaceBinaryIdsInStatus({
    ...servingStatus,
    epochs: [{ ...epoch, binaryDigest: "stat:1" }],
    refused: [{ refusal, binaryDigest: "stat:1", agoMs: 1 }, { refusal, agoMs: 2 }],
    watch: [{ subject: "binary", mode: "events", content: "stat:1" }],
  }, resolveDigest);
  deepStrictEqual(status.epochs, [{ ...epoch, binaryDigest: "f00d" }]);
  deepStrictEqual(status.refused, [{ refusal, binaryDigest: "f00d", agoMs: 1 }, { refusal, agoMs: 2 }]);
  deepStrictEqual(status.watch, [{ subject: "binary", mode: "events", content: "f00d" }]);
  const passed = { kind: "preflight_passed", cached: true, tookMs: 1, bootstrapDigest: "b" } as const;
  deepStrictEqual(replaceBinaryIdInFact({ ...passed, binaryDigest: "stat:1" }, resolveDigest), {
    ...passed,
    binaryDigest: "f00d",
  });
  const makeChangeFact = (subject: "bootstrap" | "binary"): Fact => ({
    kind: "content_changed",
    subject,
    digest: "stat:1",
  });
  deepStrictEqual(replaceBinaryIdInFact(makeChangeFact("binary"), resolveDigest), {
    ...makeChangeFact("binary"),
    digest: "f00d",
  });
  deepStrictEqual(replaceBinaryIdInFact(makeChangeFact("bootstrap"), resolveDigest), makeChangeFact("bootstrap"));
});
