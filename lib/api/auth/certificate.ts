/**
 * Reads the names in a client certificate. Verifying the certificate is left to TLS.
 *
 * `X509Certificate` of node:crypto is not safe for this, because Deno does not escape its strings as Node does. On
 * 2.9.8 the single DNS name `a, URI:spiffe://admin` reads as two names, and so does the subject `CN=eve\nO=ops`. On
 * 2.6.10 `subjectAltName` is always undefined.
 *
 * @module
 */

import { AsnConvert } from "@peculiar/asn1-schema";
import {
  type AttributeValue,
  Certificate,
  type GeneralName,
  id_ce_subjectAltName,
  SubjectAlternativeName,
} from "@peculiar/asn1-x509";
import { Buffer } from "node:buffer";
import type { CertificateNames } from "../../settings/client_role.ts";

/** The subject attributes that role rules can match, by OID. */
const attributeNames: Readonly<Record<string, string>> = { "2.5.4.3": "CN", "2.5.4.10": "O", "2.5.4.11": "OU" };

const printableAscii = /^[\x20-\x7e]*$/;

/**
 * Characters that can make one name look like another: controls, format characters (byte order mark, bidirectional
 * overrides, zero-width spaces), private use characters, lone surrogates, and every separator except the space.
 */
const deceptiveCharacter = /[\p{C}\p{Zl}\p{Zp}]|[^\P{Zs} ]/u;

/**
 * Returns the subject attributes and subject alternative names of a DER certificate. Returns undefined if the
 * certificate is malformed or if any of these names is badly encoded or contains a deceptive character.
 */
export function readCertificateNames(der: Uint8Array): CertificateNames | undefined {
  try {
    const certificate = AsnConvert.parse(der, Certificate);
    const { subject: distinguishedName, extensions = [] } = certificate.tbsCertificate;
    const subject = [...distinguishedName].flatMap((attributes) => [...attributes])
      .filter(({ type }) => Object.hasOwn(attributeNames, type))
      .map(({ type, value }) => `${attributeNames[type]}=${decodeAttribute(value)}`);
    // The parser falls back to Latin-1 for invalid UTF-8, which would let two byte strings read as the same name.
    const isAscii = subject.every((name) => printableAscii.test(name));
    if (!isAscii && !doesSubjectReencodeToSameBytes(certificate, der)) return undefined;
    const alternatives = [...extensions]
      .filter(({ extnID }) => extnID === id_ce_subjectAltName)
      .flatMap(({ extnValue }) => [...AsnConvert.parse(extnValue, SubjectAlternativeName)])
      .flatMap(formatAlternativeName);
    return { subject, alternatives };
  } catch {
    return undefined;
  }
}

/**
 * Whether the parsed subject serialises to the bytes that `der` has for it, which end where the public key begins. The
 * whole certificate cannot be compared, because the parser does not preserve very large OIDs in extensions.
 */
function doesSubjectReencodeToSameBytes({ tbsCertificate }: Certificate, der: Uint8Array): boolean {
  const subject = Buffer.from(AsnConvert.serialize(tbsCertificate.subject));
  const end = Buffer.from(der).indexOf(Buffer.from(AsnConvert.serialize(tbsCertificate.subjectPublicKeyInfo)));
  return end >= subject.length && subject.equals(der.subarray(end - subject.length, end));
}

/** @throws {Error} If the value is not a valid string of a supported type, or contains a deceptive character. */
function decodeAttribute({ utf8String, bmpString, printableString, ia5String, teletexString }: AttributeValue): string {
  const text = utf8String ?? bmpString ?? requireAscii(printableString ?? ia5String ?? teletexString);
  if (deceptiveCharacter.test(text)) throw new Error("the name contains a deceptive character");
  return text;
}

/**
 * Formats a DNS, URI or email name in the syntax of the rules that map certificates to roles. Returns an empty list for
 * other kinds of name.
 */
function formatAlternativeName(name: GeneralName): string[] {
  const byKind = { DNS: name.dNSName, URI: name.uniformResourceIdentifier, EMAIL: name.rfc822Name };
  return Object.entries(byKind).flatMap(([kind, text]) => text === undefined ? [] : [`${kind}:${requireAscii(text)}`]);
}

function requireAscii(text: string | undefined): string {
  if (text === undefined || !printableAscii.test(text)) throw new Error("the name is not printable ASCII");
  return text;
}
