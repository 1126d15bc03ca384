import assert from "node:assert/strict";
import { checkApiRules, isOlderVersion } from "../../../lib/config/rules/api_rules.ts";
import { formatProblem } from "../../../lib/config/rules/problem.ts";
import { configSchema } from "../../../lib/config/fields/schema.ts";

function findApiConfigErrors(api: Record<string, unknown>, runtime = "2.9.8"): readonly string[] {
  const fields = configSchema.parse({ services: {}, api });
  return checkApiRules(fields, (path) => path.join("."), runtime).map(formatProblem);
}

const tls = { tls_cert: "/c", tls_key: "/k" };

Deno.test("api.listen is accepted on loopback with keys, and on any address with TLS and keys or client certificates", () => {
  for (
    const api of [
      {},
      { listen: "127.0.0.1:9002", keys_file: "/keys" },
      { listen: "[::1]:9002", keys_file: "/keys" },
      { listen: "localhost:9002", keys_file: "/keys" },
      { listen: "0.0.0.0:9002", keys_file: "/keys", ...tls },
      { listen: "10.0.0.1:9002", client_ca: "/ca", client_roles: ["admin:CN=a"], ...tls },
    ]
  ) assert.deepEqual(findApiConfigErrors(api), [], JSON.stringify(api));
});

Deno.test("api.listen is rejected if it is remote plaintext, unauthenticated or incompletely configured", () => {
  const cases: readonly (readonly [Record<string, unknown>, RegExp])[] = [
    [
      { listen: "0.0.0.0:9002", keys_file: "/keys" },
      /^api\.listen 0\.0\.0\.0:9002: expected api\.tls_cert with it, or a loopback/,
    ],
    [{ listen: "[2001:db8::1]:9002", keys_file: "/k" }, /^api\.listen \[2001:db8::1\]:9002: expected api\.tls_cert/],
    [{ listen: "127.0.0.1:9002" }, /every client must be authenticated/],
    [{ listen: "10.0.0.1:9002", ...tls }, /every client must be authenticated/],
    [{ listen: "10.0.0.1:9002", ...tls, client_ca: "/ca" }, /no certificate would have a role/],
    [
      { listen: "127.0.0.1:9002", keys_file: "/k", tls_cert: "/c" },
      /^api\.tls_cert \/c: expected api\.tls_key with it/,
    ],
    [{ listen: "127.0.0.1:9002", keys_file: "/k", client_ca: "/ca" }, /because client certificates require TLS/],
    [{ listen: "127.0.0.1:9002", keys_file: "/k", client_roles: ["read:CN=a"] }, /expected api\.client_ca with it/],
    [{ keys_file: "/k" }, /^api\.keys_file \/k: expected api\.listen with it/],
  ];
  for (const [api, expected] of cases) {
    const found = findApiConfigErrors(api);
    assert.ok(found.some((line) => expected.test(line)), `${JSON.stringify(api)}: ${found.join("\n")}`);
  }
});

Deno.test("api.client_ca is rejected on Deno versions that do not enforce client certificates", () => {
  const keys = { listen: "0.0.0.0:9002", keys_file: "/k", ...tls };
  for (const old of ["2.6.10", "2.7.13", "1.46.0", "unknown"]) {
    const expected =
      "expected Deno 2.7.14 or newer for client certificates (older versions accept clients without one), " +
      `this epochd has ${old}; api.keys_file alone works with TLS`;
    assert.deepEqual(findApiConfigErrors({ ...keys, client_ca: "/a" }, old), [`api.client_ca /a: ${expected}`]);
    assert.deepEqual(findApiConfigErrors(keys, old), []);
  }
  for (const fine of ["2.7.14", "2.7.14+abc", "2.8.0", "3.0.0"]) {
    assert.equal(isOlderVersion(fine, "2.7.14"), false, fine);
  }
});
