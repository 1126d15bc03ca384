// Owns: who is let in over TCP: the keys of the keys file and the roles of certificates, as they are now.
// Must not: listen, or know what a role may do.

import type { Socket } from "node:net";
import type { TLSSocket } from "node:tls";
import { readOwnerWritableText } from "../../adapters/files/owner_writable_file.ts";
import { ContentWatch } from "../../adapters/files/file_watch.ts";
import { type ClientRole, findCertificateRole, type Role } from "../../settings/client_role.ts";
import type { SupervisorFact } from "../../observe/log/supervisor_fact.ts";
import { certificateNames, nameOf } from "./certificate.ts";
import type { Identify, Identity } from "./client_identity.ts";
import { findKey, type KeyEntry, parseKeys } from "./keys.ts";
import { reason } from "../../base/errors.ts";

export class Credentials {
  #keys: readonly KeyEntry[] = [];
  #rules: readonly ClientRole[];
  #watch: { close(): void } | undefined;

  constructor(
    readonly keysPath: string | undefined,
    rules: readonly ClientRole[],
    readonly tell: (fact: SupervisorFact) => void,
    /** A client that was let in may have no role now. */
    readonly changed: () => void,
  ) {
    this.#rules = rules;
  }

  /** Reads the keys, and again whenever they change. Until then no key is known. */
  begin(): void {
    if (this.keysPath === undefined) return;
    this.#watch = new ContentWatch().watch(this.keysPath, (content) => {
      if (content.kind === "usable") return void this.#read();
      // Removed or emptied, and not just for the moment of an edit: its keys are revoked.
      this.#keys = [];
      this.changed();
      this.tell({ kind: "api_credentials_failed", what: "keys", problem: `${content.problem}; no key is known` });
    }, () => {});
  }

  close(): void {
    this.#watch?.close();
  }

  useRules(rules: readonly ClientRole[]): void {
    this.#rules = rules;
    this.changed();
  }

  /** `stands`: whether the certificate, which TLS has verified, still is one of the authority; absent: there is none. */
  identifier(socket: Pick<Socket, "remoteAddress"> | TLSSocket, stands?: () => boolean): Identify {
    const from = `from ${socket.remoteAddress ?? "an unknown address"}`;
    const names = stands === undefined ? undefined : namesOf(socket as TLSSocket);
    const identity = (subject: string, role?: Role): Identity => ({ who: `${subject} ${from}`, subject, role });
    return (request) => {
      // Without it there would be no connection, so that no key helps either.
      if (stands?.() === false) return identity("a certificate that is valid no more");
      const role = names === undefined ? undefined : findCertificateRole(names, this.#rules);
      if (names !== undefined && role !== undefined) return identity(`certificate ${nameOf(names)}`, role);
      const [, key] = /^Bearer +(\S+)$/i.exec(request.headers.get("authorization") ?? "") ?? [];
      const entry = key === undefined ? undefined : findKey(this.#keys, key);
      if (entry !== undefined) return identity(`key ${entry.id}`, entry.role);
      return identity(
        key !== undefined
          ? "an unknown key"
          : names !== undefined
          ? `certificate ${nameOf(names)} without a role`
          : "a client without credentials",
      );
    };
  }

  async #read(): Promise<void> {
    const no = (problem: string) => this.tell({ kind: "api_credentials_failed", what: "keys", problem });
    try {
      const parsed = parseKeys(await readOwnerWritableText(this.keysPath!));
      // After an edit that went wrong the keys of before stay valid.
      if (parsed.kind === "refused") return no(`read ${this.keysPath}: ${parsed.problem}`);
      this.#keys = parsed.entries;
      this.changed();
      this.tell({ kind: "api_credentials_read", what: "keys", count: parsed.entries.length });
    } catch (error) {
      no(reason(error));
    }
  }
}

function namesOf(socket: TLSSocket) {
  // A listener without an authority asks for no certificate, and an unverified certificate identifies no client.
  if (!socket.authorized) return undefined;
  const certificate = socket.getPeerCertificate();
  const raw = certificate === null || certificate === undefined ? undefined : certificate.raw as Uint8Array | undefined;
  return raw === undefined || raw.length === 0 ? undefined : certificateNames(raw);
}
