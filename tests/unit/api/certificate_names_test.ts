import assert from "node:assert/strict";
import { Buffer } from "node:buffer";
import { X509Certificate } from "node:crypto";
import { readCertificateNames } from "../../../lib/api/auth/certificate.ts";
import { findCertificateRole, parseClientRole } from "../../../lib/settings/client_role.ts";
import { type CertificateRequest, hasOpenssl, makeAuthority, makeCertificate } from "../../support/certificates.ts";
import { tempDir } from "../../support/tempdir.ts";

const test = (name: string, fn: () => Promise<void>) => Deno.test({ name, ignore: !hasOpenssl, fn });

const TAG = { email: 0x81, dns: 0x82, uri: 0x86, utf8: 0x0c, printable: 0x13, teletex: 0x14, bmp: 0x1e } as const;
const adminRules = ["admin:URI:spiffe://x/admin", "admin:DNS:admin.example", "admin:CN=eve,O=ops", "admin:O=ops"]
  .map((rule) => parseClientRole(rule)!);

async function createDer(request: CertificateRequest): Promise<Buffer> {
  await using dir = tempDir();
  makeAuthority(dir);
  return Buffer.from(new X509Certificate(Deno.readTextFileSync(makeCertificate(dir, "eve", request).certPath)).raw);
}

/** Creates a certificate with one alternative name, passed as raw DER so that openssl does not split it at commas. */
function createDerWithAltName(tag: number, name: string): Promise<Buffer> {
  const bytes = Buffer.from(name, "latin1");
  const extension = Buffer.from([0x30, bytes.length + 2, tag, bytes.length, ...bytes]);
  return createDer({ altNames: `DER:${extension.toString("hex")}` });
}

/** Creates a certificate whose common name has the given string type and bytes. Its signature is invalid. */
async function createDerWithCommonName(tag: number, bytes: Buffer): Promise<Buffer> {
  const placeholder = "#".repeat(bytes.length);
  const der = await createDer({ subject: `/CN=${placeholder}` });
  const at = der.indexOf(Buffer.from([TAG.utf8, bytes.length, ...Buffer.from(placeholder)]));
  der.set([tag, bytes.length, ...bytes], at);
  return der;
}

test("an alternative name that contains a separator stays one name and grants no role", async () => {
  const cases = [
    [TAG.dns, "DNS", "a, URI:spiffe://x/admin"],
    [TAG.uri, "URI", 'spiffe://x/eve", DNS:admin.example'],
    [TAG.uri, "URI", '"spiffe://x/admin"'],
    [TAG.email, "EMAIL", "eve@example.org, DNS:admin.example"],
  ] as const;
  for (const [tag, kind, name] of cases) {
    const names = readCertificateNames(await createDerWithAltName(tag, name))!;
    assert.deepEqual(names.alternatives, [`${kind}:${name}`]);
    assert.equal(findCertificateRole(names, adminRules), undefined, name);
  }
});

test("a subject attribute that contains a separator stays one attribute and grants no role", async () => {
  for (const name of ["eve,O=ops", "eve + O=ops", "eve/O=ops", "eve\\0AO=ops"]) {
    const names = readCertificateNames(await createDerWithCommonName(TAG.utf8, Buffer.from(name)))!;
    assert.deepEqual(names.subject, [`CN=${name}`]);
    assert.equal(findCertificateRole(names, adminRules), undefined, name);
  }
});

test("a certificate has no names if one of them contains a line break or NUL", async () => {
  for (const name of ["eve\nO=ops", "admin.example\0.evil.example"]) {
    assert.equal(readCertificateNames(await createDerWithCommonName(TAG.utf8, Buffer.from(name))), undefined);
    assert.equal(readCertificateNames(await createDerWithAltName(TAG.dns, name)), undefined);
  }
});

test("a name in Latin-1 cannot pass for the same name in UTF-8", async () => {
  for (const tag of [TAG.utf8, TAG.printable, TAG.teletex]) {
    assert.equal(readCertificateNames(await createDerWithCommonName(tag, Buffer.from("älice", "latin1"))), undefined);
  }
  assert.equal(readCertificateNames(await createDerWithAltName(TAG.dns, "ä.example")), undefined);
});

test("a non-ASCII name is read from a certificate that has an extension with a UUID as its OID", async () => {
  const name = Buffer.from("Jürgen");
  const placeholder = "#".repeat(name.length);
  const extension = "2.25.329800735698586629295641978511506172918=ASN1:UTF8String:x";
  const der = await createDer({ subject: `/CN=${placeholder}`, extension });
  der.set(name, der.indexOf(placeholder));
  assert.deepEqual(readCertificateNames(der)?.subject, ["CN=Jürgen"]);
});

test("a common name is read from a PrintableString, TeletexString or BMPString", async () => {
  const cases = [
    [TAG.printable, Buffer.from("alice"), "CN=alice"],
    [TAG.teletex, Buffer.from("alice"), "CN=alice"],
    [TAG.bmp, Buffer.from("älice", "utf16le").swap16(), "CN=älice"],
  ] as const;
  for (const [tag, bytes, expected] of cases) {
    assert.deepEqual(readCertificateNames(await createDerWithCommonName(tag, bytes))?.subject, [expected]);
  }
});

test("subject attributes and alternative names of other kinds are ignored", async () => {
  const der = await createDer({
    subject: "/C=DE/DC=example/CN=eve/emailAddress=eve@example.org",
    altNames: "otherName:1.3.6.1.4.1.311.20.2.3;UTF8:admin.example,IP:::1,RID:1.2.3.4,DNS:eve.example",
  });
  assert.deepEqual(readCertificateNames(der), { subject: ["CN=eve"], alternatives: ["DNS:eve.example"] });
});
