/**
 * Creates short-lived CA, server and client certificates for tests with the openssl command.
 *
 * @module
 */

import type { TempDir } from "./tempdir.ts";

export interface CertificateRequest {
  /** One more extension, in the syntax of openssl's `-addext`. */
  readonly extension?: string;
  /** Distinguished name of the subject. Default: `/CN=<name>`. */
  readonly subject?: string;
  /** Subject alternative names in openssl syntax, such as `DNS:localhost,URI:spiffe://x/y`. */
  readonly altNames?: string;
  /** Name of the CA that signs the certificate. Default: `ca`. */
  readonly issuer?: string;
}

export interface Certificate {
  readonly certPath: string;
  readonly keyPath: string;
}

/** Whether openssl is installed. Tests that need certificates are skipped without it. */
export const hasOpenssl: boolean = (() => {
  try {
    return new Deno.Command("openssl", { args: ["version"], stdout: "null", stderr: "null" }).outputSync().success;
  } catch {
    return false;
  }
})();

const newKey = ["-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:prime256v1", "-nodes", "-days", "2"];

export function makeAuthority(dir: TempDir, name = "ca"): Certificate {
  const paths = certificatePaths(dir, name);
  openssl("req", "-x509", ...newKey, "-keyout", paths.keyPath, "-out", paths.certPath, "-subj", `/CN=${name}`);
  return paths;
}

export function makeCertificate(dir: TempDir, name: string, request: CertificateRequest = {}): Certificate {
  const { subject = `/CN=${name}`, altNames, issuer = "ca" } = request;
  const paths = certificatePaths(dir, name);
  const authority = certificatePaths(dir, issuer);
  openssl(
    "req",
    "-x509",
    "-utf8",
    ...newKey,
    "-keyout",
    paths.keyPath,
    "-out",
    paths.certPath,
    "-subj",
    subject,
    ...[
      ["-CA", authority.certPath, "-CAkey", authority.keyPath],
      ["-addext", "basicConstraints=critical,CA:FALSE"],
      ...(request.extension === undefined ? [] : [["-addext", request.extension]]),
      ...(altNames === undefined ? [] : [["-addext", `subjectAltName=${altNames}`]]),
    ].flat(),
  );
  return paths;
}

function certificatePaths(dir: TempDir, name: string): Certificate {
  return { certPath: dir.at(`${name}.crt`), keyPath: dir.at(`${name}.key`) };
}

function openssl(...args: string[]): void {
  const { success, stderr } = new Deno.Command("openssl", { args, stdout: "null", stderr: "piped" }).outputSync();
  if (!success) throw new Error(`openssl ${args[0]}: ${new TextDecoder().decode(stderr)}`);
}
