import assert from "node:assert/strict";
import { findCertificateRole, hasRole, parseClientRole } from "../../../lib/settings/client_role.ts";

const rules = ["read:DNS:metrics.example", "operate:URI:spiffe://x/ci", "admin:CN=alice,O=ops"].map((text) =>
  parseClientRole(text) ?? assert.fail(text)
);

Deno.test("a client role rule must consist of a role and a certificate name", () => {
  assert.deepEqual(parseClientRole("admin:CN=alice, O=ops")?.match, { subject: ["CN=alice", "O=ops"] });
  assert.deepEqual(parseClientRole("read:URI:spiffe://a/b:1")?.match, { alternative: "URI:spiffe://a/b:1" });
  for (const text of ["", "admin", "admin:", "root:CN=a", "read:DNS:", "read:alice", "read:CN=", "read:IP:10.0.0.1"]) {
    assert.equal(parseClientRole(text), undefined, text);
  }
});

Deno.test("a certificate gets the highest role whose rule it matches completely", () => {
  const findRole = (subject: string[], alternatives: string[] = []) =>
    findCertificateRole({ subject, alternatives }, rules);
  assert.equal(findRole(["CN=alice", "O=ops"]), "admin");
  assert.equal(findRole(["CN=alice"]), undefined);
  assert.equal(findRole(["CN=alice", "O=dev"], ["DNS:metrics.example"]), "read");
  assert.equal(findRole([], ["DNS:metrics.example", "URI:spiffe://x/ci"]), "operate");
  assert.equal(findRole(["CN=URI:spiffe://x/ci"], ["DNS:URI:spiffe://x/ci", "URI:spiffe://x/ci/more"]), undefined);
});

Deno.test("each role includes the permissions of the lower roles", () => {
  assert.deepEqual(
    (["read", "operate", "admin"] as const).map((role) =>
      (["read", "operate", "admin"] as const).map((needed) => hasRole(role, needed))
    ),
    [[true, false, false], [true, true, false], [true, true, true]],
  );
});
