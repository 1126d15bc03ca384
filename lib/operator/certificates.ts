/**
 * Generates the TLS certificate of the pods' API, and checks a user's certificate that comes without its CA.
 *
 * @module
 */

// @peculiar/x509 requires this polyfill to be loaded first.
import "reflect-metadata";
import * as x509 from "@peculiar/x509";

/** A server certificate, its private key and the certificate of its CA, all as PEM. */
export interface ServerCertificate {
  readonly ca: string;
  readonly certificate: string;
  readonly privateKey: string;
}

const ALGORITHM = { name: "ECDSA", namedCurve: "P-256", hash: "SHA-256" };
const DAY_MS = 86_400_000;
/** Nothing renews the certificate, so it is valid for ten years (docs/design/adr/0032-generated-credentials.md). */
const VALIDITY_MS = 3_650 * DAY_MS;

/** Creates a CA and one certificate for `serverName`. The CA's key is discarded, so it can sign nothing else. */
export async function generateServerCertificate(serverName: string): Promise<ServerCertificate> {
  const caKeys = await crypto.subtle.generateKey(ALGORITHM, false, ["sign", "verify"]);
  const keys = await crypto.subtle.generateKey(ALGORITHM, true, ["sign", "verify"]);
  const common = {
    signingAlgorithm: ALGORITHM,
    // Backdated, because the clock of another node may be behind.
    notBefore: new Date(Date.now() - DAY_MS),
    notAfter: new Date(Date.now() + VALIDITY_MS),
  };
  const ca = await x509.X509CertificateGenerator.createSelfSigned({
    ...common,
    name: "CN=epochd-operator CA",
    keys: caKeys,
    extensions: [
      new x509.BasicConstraintsExtension(true, 0, true),
      new x509.KeyUsagesExtension(x509.KeyUsageFlags.keyCertSign, true),
      await x509.SubjectKeyIdentifierExtension.create(caKeys.publicKey),
    ],
  });
  const certificate = await x509.X509CertificateGenerator.create({
    ...common,
    subject: "CN=epochd API",
    issuer: ca.subject,
    publicKey: keys.publicKey,
    signingKey: caKeys.privateKey,
    extensions: [
      new x509.BasicConstraintsExtension(false, undefined, true),
      new x509.KeyUsagesExtension(x509.KeyUsageFlags.digitalSignature, true),
      new x509.ExtendedKeyUsageExtension([x509.ExtendedKeyUsage.serverAuth]),
      new x509.SubjectAlternativeNameExtension([{ type: "dns", value: serverName }]),
      await x509.AuthorityKeyIdentifierExtension.create(caKeys.publicKey),
    ],
  });
  const privateKey = x509.PemConverter.encode(await crypto.subtle.exportKey("pkcs8", keys.privateKey), "PRIVATE KEY");
  return {
    ca: `${ca.toString("pem")}\n`,
    certificate: `${certificate.toString("pem")}\n`,
    privateKey: `${privateKey}\n`,
  };
}

/**
 * Returns why a server's own certificate chain (PEM) cannot be used in place of a CA certificate, or undefined if it
 * can. It can if it contains the issuer of its first certificate, which includes a self-signed one.
 */
export function findTrustAnchorProblem(pem: string): string | undefined {
  const chain = parseCertificates(pem);
  const [leaf] = chain;
  if (leaf === undefined) return "it is not a PEM certificate";
  // Deno's TLS library rejects such a server certificate (CaUsedAsEndEntity). `openssl req -x509` creates one by default.
  if (leaf.getExtension(x509.BasicConstraintsExtension)?.ca) {
    return "it has CA:TRUE, which is not accepted from a server; create it with " +
      "`openssl req -x509 -addext basicConstraints=critical,CA:FALSE ...`";
  }
  if (chain.some(({ subject }) => subject === leaf.issuer)) return undefined;
  return `the certificate of its issuer (${leaf.issuer}) is missing; add it to the Secret as ca.crt, or append it to tls.crt`;
}

function parseCertificates(pem: string): readonly x509.X509Certificate[] {
  try {
    return x509.PemConverter.decode(pem).map((der) => new x509.X509Certificate(der));
  } catch {
    return [];
  }
}
