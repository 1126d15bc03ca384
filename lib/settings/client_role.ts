/**
 * API roles, and the rules that assign them to client certificates, such as `admin:CN=alice,O=ops`.
 *
 * @module
 */

export const roles = ["read", "operate", "admin"] as const;
/** An API client's role. `read` allows queries, `operate` also restarts, and `admin` also configuration changes. */
export type Role = typeof roles[number];

/** Whether `role` is at least as privileged as `needed`. */
export function hasRole(role: Role, needed: Role): boolean {
  return roles.indexOf(role) >= roles.indexOf(needed);
}

/** The names in a verified client certificate. */
export interface CertificateNames {
  /** The attributes of the subject, such as `CN=alice` and `O=ops`. */
  readonly subject: readonly string[];
  /** The subject alternative names, each prefixed with `DNS:`, `URI:` or `EMAIL:`. */
  readonly alternatives: readonly string[];
}

export interface ClientRole {
  readonly role: Role;
  /** A certificate matches if it has this subject alternative name, or all of these subject attributes. */
  readonly match: { readonly alternative: string } | { readonly subject: readonly string[] };
  readonly text: string;
}

export const clientRoleExamples =
  "`ROLE:NAME` such as operate:URI:spiffe://cluster/ns/ci, read:DNS:metrics.example or admin:CN=alice,O=ops";

/** Parses a `ROLE:NAME` rule from --api-client-role. Returns undefined if it is malformed. */
export function parseClientRole(text: string): ClientRole | undefined {
  const colon = text.indexOf(":");
  const role = roles.find((known) => known === text.slice(0, colon));
  const name = text.slice(colon + 1);
  if (role === undefined || colon < 0 || name === "") return undefined;
  if (/^(?:DNS|URI|EMAIL):./.test(name)) return { role, match: { alternative: name }, text };
  const subject = name.split(",").map((part) => part.trim());
  return subject.every((part) => /^(?:CN|O|OU)=./.test(part)) ? { role, match: { subject }, text } : undefined;
}

/** Returns the highest role that the rules grant to a certificate, or undefined if no rule matches. */
export function findCertificateRole(names: CertificateNames, rules: readonly ClientRole[]): Role | undefined {
  const held = rules.filter(({ match }) =>
    "alternative" in match
      ? names.alternatives.includes(match.alternative)
      : match.subject.every((part) => names.subject.includes(part))
  );
  return roles.findLast((role) => held.some((rule) => rule.role === role));
}
