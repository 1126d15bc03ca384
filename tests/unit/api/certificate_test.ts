import assert from "node:assert/strict";
import { Buffer } from "node:buffer";
import { readCertificateNames } from "../../../lib/api/auth/certificate.ts";
import { hasOpenssl, makeAuthority, makeCertificate } from "../../support/certificates.ts";
import { tempDir } from "../../support/tempdir.ts";

function readCertificateDer(path: string): Uint8Array {
  const [, base64] = /-----BEGIN CERTIFICATE-----([^-]+)-----/.exec(Deno.readTextFileSync(path)) ?? [];
  return new Uint8Array(Buffer.from(base64!, "base64"));
}

Deno.test({
  name: "the subject and any alternative names are read from a DER certificate",
  ignore: !hasOpenssl,
  fn: async () => {
    await using dir = tempDir();
    makeAuthority(dir);
    const { certPath } = makeCertificate(dir, "alice", {
      subject: "/O=ops/OU=edge team/CN=älice",
      altNames: "DNS:a.example,URI:spiffe://x/ci,email:a@example.org,IP:10.0.0.1",
    });
    assert.deepEqual(readCertificateNames(readCertificateDer(certPath)), {
      subject: ["O=ops", "OU=edge team", "CN=älice"],
      alternatives: ["DNS:a.example", "URI:spiffe://x/ci", "EMAIL:a@example.org"],
    });
    assert.deepEqual(readCertificateNames(readCertificateDer(makeCertificate(dir, "bare").certPath)), {
      subject: ["CN=bare"],
      alternatives: [],
    });
  },
});

Deno.test({
  name: "reading names from a truncated or corrupt certificate never throws",
  ignore: !hasOpenssl,
  fn: async () => {
    await using dir = tempDir();
    makeAuthority(dir);
    const der = readCertificateDer(makeCertificate(dir, "a", { altNames: "DNS:a" }).certPath);
    for (let length = 0; length < der.length; length++) readCertificateNames(der.subarray(0, length));
    for (let at = 0; at < der.length; at++) {
      const changed = der.slice();
      changed[at] = 255 - changed[at]!;
      readCertificateNames(changed);
    }
    assert.equal(readCertificateNames(new Uint8Array(0)), undefined);
    assert.equal(readCertificateNames(der.subarray(0, der.length - 1)), undefined);
  },
});
