import { isLoopback } from "../../settings/address.ts";
import type { Problem, SourceNamer } from "./problem.ts";
import type { ConfigFields } from "../fields/schema.ts";
import { formatHostPort } from "../../base/address.ts";

/**
 * The oldest Deno version that verifies client certificates. In 2.6.10, 2.7.1 and 2.7.6, node:tls silently accepts any
 * certificate. TLS with API keys only uses Deno's own server, which works in all of them.
 */
export const minDenoForClientCerts = "2.7.14";

/**
 * Validates the settings of the API's TCP listener: clients must be authenticated, and a non-loopback address requires
 * TLS. `runtime` is the Deno version.
 */
export function checkApiRules({ api }: ConfigFields, nameOf: SourceNamer, runtime: string): readonly Problem[] {
  const name = (key: keyof typeof api) => nameOf(["api", key]);
  const problems: Problem[] = [];
  const addProblem = (key: keyof typeof api, value: string | undefined, expected: string) => {
    problems.push({ where: name(key), value, expected });
  };
  if ((api.tls_cert === undefined) !== (api.tls_key === undefined)) {
    const [there, missing] = api.tls_cert === undefined
      ? ["tls_key", "tls_cert"] as const
      : ["tls_cert", "tls_key"] as const;
    addProblem(there, api[there], `expected ${name(missing)} with it`);
  }
  if (api.client_ca !== undefined && api.tls_cert === undefined) {
    addProblem(
      "client_ca",
      api.client_ca,
      `expected ${name("tls_cert")} with it, because client certificates require TLS`,
    );
  }
  if (api.client_roles.length > 0 && api.client_ca === undefined) {
    addProblem(
      "client_roles",
      api.client_roles[0]!.text,
      `expected ${name("client_ca")} with it, to verify client certificates`,
    );
  }
  if (api.listen === undefined) {
    const alone = (["tls_cert", "client_ca", "keys_file"] as const).find((key) => api[key] !== undefined);
    if (alone !== undefined) {
      addProblem(alone, api[alone], `expected ${name("listen")} with it, because it does not apply to the unix socket`);
    }
    return problems;
  }
  const { host, port } = api.listen;
  const shown = formatHostPort(host, port);
  if (!isLoopback(api.listen) && api.tls_cert === undefined) {
    addProblem(
      "listen",
      shown,
      `expected ${name("tls_cert")} with it, or a loopback address: keys are not sent in the clear`,
    );
  }
  if (api.client_ca === undefined && api.keys_file === undefined) {
    addProblem(
      "listen",
      shown,
      `expected ${name("client_ca")} or ${name("keys_file")} with it: every client must be authenticated`,
    );
  }
  if (api.client_ca !== undefined && api.client_roles.length === 0 && api.keys_file === undefined) {
    addProblem(
      "client_ca",
      api.client_ca,
      `expected ${name("client_roles")} with it: no certificate would have a role`,
    );
  }
  if (api.client_ca !== undefined && isOlderVersion(runtime, minDenoForClientCerts)) {
    const why = "older versions accept clients without one";
    const instead = `${name("keys_file")} alone works with TLS`;
    const expected =
      `expected Deno ${minDenoForClientCerts} or newer for client certificates (${why}), this epochd has ${runtime}; ${instead}`;
    addProblem("client_ca", api.client_ca, expected);
  }
  return problems;
}

/** Whether `version` precedes `than`, comparing major, minor and patch numbers. */
export function isOlderVersion(version: string, than: string): boolean {
  const [one, other] = [version, than].map((text) => text.split(/[.+-]/, 3).map(Number));
  for (let part = 0; part < 3; part++) {
    const [a, b] = [one?.[part] ?? NaN, other?.[part] ?? 0];
    // Treat an unparsable version as older.
    if (a !== b) return !(a > b);
  }
  return false;
}
