/**
 * Tests spoofed names in client certificates, and the API socket's permissions between bind and chmod.
 *
 * @module
 */
import assert from "node:assert/strict";
import { X509Certificate } from "node:crypto";
import { readCertificateNames } from "../../lib/api/auth/certificate.ts";
import { listenOnSocket } from "../../lib/api/listeners/unix_listener.ts";
import { hasOpenssl, makeAuthority, makeCertificate } from "../support/certificates.ts";
import { tempDir } from "../support/tempdir.ts";

const disguises = [
  ["a byte order mark", "\uFEFFalice"],
  ["a zero width space", "al\u200bice"],
  ["a right-to-left override", "\u202ealice"],
  ["a no-break space", "alice\u00a0"],
  ["a line separator", "alice\u2028"],
] as const;

for (const [character, name] of disguises) {
  Deno.test({
    name: `a client certificate is rejected if its subject or alternative name contains ${character}`,
    ignore: !hasOpenssl,
    fn: async () => {
      await using dir = tempDir();
      makeAuthority(dir);
      const namesFromFile = (path: string) =>
        readCertificateNames(new Uint8Array(new X509Certificate(Deno.readTextFileSync(path)).raw));
      assert.deepEqual(
        namesFromFile(makeCertificate(dir, "plain", { subject: "/CN=alice" }).certPath)?.subject,
        [
          "CN=alice",
        ],
      );
      assert.equal(
        namesFromFile(makeCertificate(dir, "disguised", { subject: `/CN=${name}` }).certPath),
        undefined,
      );
      const alternatives = `URI:spiffe://x/${name}`;
      assert.equal(
        namesFromFile(makeCertificate(dir, "other", { subject: "/CN=bob", altNames: alternatives }).certPath),
        undefined,
      );
    },
  });
}

Deno.test("the API socket is private from the moment it is bound, regardless of the umask", async () => {
  await using dir = tempDir();
  const path = dir.at("api.sock");
  const { chmodSync } = Deno;
  const before = Deno.umask(0);
  let seen: number | undefined;
  // Intercept chmod, because it is the only point at which the test can see the mode left by bind.
  Deno.chmodSync = (path, mode) => {
    seen ??= (Deno.lstatSync(path).mode ?? 0) & 0o777;
    chmodSync(path, mode);
  };
  try {
    const listening = await listenOnSocket(path, () => {}, () => {});
    assert.ok(!("problem" in listening));
    listening.close();
    assert.equal(seen, 0o700);
    assert.equal(Deno.umask(0), 0, "the umask must be restored");
  } finally {
    Deno.chmodSync = chmodSync;
    Deno.umask(before);
  }
});
