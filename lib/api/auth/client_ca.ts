import { X509Certificate } from "node:crypto";

/** A TLS connection whose client certificate passed verification. */
export interface Session {
  /** The version number of the client CA bundle when the connection was accepted. */
  readonly generation: number;
  /**
   * True for a resumed TLS session, which reuses the certificate of an earlier handshake without verifying it again.
   */
  readonly isResumed: boolean;
  /** The client certificate in DER. */
  readonly certificate: Uint8Array;
}

/**
 * The current CA bundle for client certificates. Rechecks connections and resumed sessions that may have been verified
 * against an older bundle. This supplements the verification in the TLS handshake.
 */
export class ClientCa {
  #text = "";
  #certificates: readonly X509Certificate[] = [];
  #generation = 0;

  get generation(): number {
    return this.#generation;
  }

  setBundle(pem: string): void {
    if (pem === this.#text) return;
    this.#text = pem;
    this.#certificates = (pem.match(/-----BEGIN CERTIFICATE-----[^-]+-----END CERTIFICATE-----/g) ?? [])
      .map((one) => new X509Certificate(one));
    this.#generation++;
  }

  /**
   * Returns whether the session's certificate is within its validity period and trusted by the current bundle.
   *
   * node:tls on Deno 2.9.8 resumes sessions even after the CA has changed, and its tickets cannot be invalidated
   * (SSL_OP_NO_TICKET and setTicketKeys are ignored). A certificate issued by an intermediate CA is therefore accepted
   * only after a full handshake against the current bundle.
   */
  isSessionTrusted({ generation, isResumed, certificate }: Session, nowMs = Date.now()): boolean {
    try {
      const client = new X509Certificate(certificate);
      if (nowMs < Date.parse(client.validFrom) || nowMs > Date.parse(client.validTo)) return false;
      if (!isResumed && generation === this.#generation) return true;
      return this.#certificates.some((ca) => client.checkIssued(ca) && client.verify(ca.publicKey));
    } catch {
      return false;
    }
  }
}
