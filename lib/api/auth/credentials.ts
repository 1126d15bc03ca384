import { readTextIfOnlyOwnerCanWrite } from "../../adapters/files/owner_writable_file.ts";
import { ContentWatch } from "../../adapters/files/file_watch.ts";
import { type CertificateNames, type ClientRole, findCertificateRole, type Role } from "../../settings/client_role.ts";
import type { SupervisorFact } from "../../observe/log/supervisor_fact.ts";
import type { Identify, Identity } from "./client_identity.ts";
import { findKey, type KeyEntry, parseKeysFile } from "./keys.ts";
import { describeError } from "../../base/errors.ts";

/** A client certificate that passed verification in the TLS handshake. */
export interface ClientCertificate {
  /** Undefined if the names are malformed or deceptive, in which case the certificate grants no role. */
  readonly names: CertificateNames | undefined;
  /** Rechecks the certificate against the current time and client CA. */
  readonly isValid: () => boolean;
}

/** Authenticates TCP clients against the current keys file and the role rules for client certificates. */
export class Credentials {
  #keys: readonly KeyEntry[] = [];
  #rules: readonly ClientRole[];
  #watch: { close(): void } | undefined;

  constructor(
    readonly keysPath: string | undefined,
    rules: readonly ClientRole[],
    readonly log: (fact: SupervisorFact) => void,
    /** Called when keys or rules change, since a connected client may have lost its role. */
    readonly onChange: () => void,
  ) {
    this.#rules = rules;
  }

  /** Loads the keys file and reloads it on every change. No key is accepted until the first load. */
  loadAndWatchKeysFile(): void {
    if (this.keysPath === undefined) return;
    this.#watch = new ContentWatch().watch(this.keysPath, (content) => {
      if (content.kind === "usable") return void this.#loadKeys();
      // The file was removed or emptied, and not only briefly during an edit. Revoke all keys.
      this.#keys = [];
      this.onChange();
      this.log({
        kind: "api_credentials_failed",
        what: "keys",
        problem: `${content.problem}; all API keys are revoked`,
      });
    });
  }

  stopWatchingKeysFile(): void {
    this.#watch?.close();
  }

  setRoleRules(rules: readonly ClientRole[]): void {
    this.#rules = rules;
    this.onChange();
  }

  /**
   * Returns the function that identifies each request on a connection. A certificate with a role takes precedence over
   * a key.
   */
  createRequestAuthenticator(remoteAddress: string | undefined, certificate?: ClientCertificate): Identify {
    const from = `from ${remoteAddress ?? "an unknown address"}`;
    const names = certificate?.names;
    const identity = (subject: string, role?: Role): Identity => ({ who: `${subject} ${from}`, subject, role });
    return (request) => {
      // This listener requires a valid certificate, so an API key cannot make up for it.
      if (certificate?.isValid() === false) return identity("a certificate that is no longer valid");
      const role = names === undefined ? undefined : findCertificateRole(names, this.#rules);
      if (names !== undefined && role !== undefined) {
        return identity(`certificate ${formatCertificateName(names)}`, role);
      }
      const [, key] = /^Bearer +(\S+)$/i.exec(request.headers.get("authorization") ?? "") ?? [];
      const entry = key === undefined ? undefined : findKey(this.#keys, key);
      if (entry !== undefined) return identity(`key ${entry.id}`, entry.role);
      return identity(
        key !== undefined
          ? "an unknown key"
          : names !== undefined
          ? `certificate ${formatCertificateName(names)} without a role`
          : "a client without credentials",
      );
    };
  }

  async #loadKeys(): Promise<void> {
    const logFailure = (problem: string) => this.log({ kind: "api_credentials_failed", what: "keys", problem });
    try {
      const parsed = parseKeysFile(await readTextIfOnlyOwnerCanWrite(this.keysPath!));
      // Keep the previous keys if the edited file is invalid.
      if (parsed.kind === "refused") return logFailure(`read ${this.keysPath}: ${parsed.problem}`);
      this.#keys = parsed.entries;
      this.onChange();
      this.log({ kind: "api_credentials_read", what: "keys", count: parsed.entries.length });
    } catch (error) {
      logFailure(describeError(error));
    }
  }
}

/** Names a certificate for the audit log: its subject, such as `CN=alice,O=ops`, or else its first alternative name. */
function formatCertificateName({ subject, alternatives }: CertificateNames): string {
  return subject.length > 0 ? subject.join(",") : alternatives[0] ?? "without a name";
}
