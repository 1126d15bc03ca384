/**
 * Tests the certificate authorities that the operator trusts. Deno reads them once, so each test needs a new process.
 *
 * @module
 */

import assert from "node:assert/strict";
import { hasOpenssl, makeAuthority, makeCertificate } from "../support/certificates.ts";
import { tempDir } from "../support/tempdir.ts";

const LOCAL = { hostname: "127.0.0.1", port: 0, onListen() {} };

async function assertFetchSucceeds(url: string, bundlePath: string): Promise<void> {
  const module = import.meta.resolve("../../lib/base/system_cas.ts");
  const { success, stderr } = await new Deno.Command(Deno.execPath(), {
    args: ["eval", `(await import("${module}")).trustSystemCas(); await fetch("${url}");`],
    env: { DENO_TLS_CA_STORE: "", SSL_CERT_FILE: bundlePath },
  }).output();
  assert.ok(success, new TextDecoder().decode(stderr));
}

Deno.test("a server is verified against SSL_CERT_FILE", { ignore: !hasOpenssl }, async () => {
  await using directory = tempDir();
  const authority = makeAuthority(directory);
  const { certPath, keyPath } = makeCertificate(directory, "server", { altNames: "IP:127.0.0.1" });
  const tls = { cert: Deno.readTextFileSync(certPath), key: Deno.readTextFileSync(keyPath) };
  await using server = Deno.serve({ ...LOCAL, ...tls }, () => new Response());
  await assertFetchSucceeds(`https://127.0.0.1:${server.addr.port}`, authority.certPath);
});

Deno.test("an unreadable SSL_CERT_FILE does not fail requests that need no certificate from it", async () => {
  await using server = Deno.serve(LOCAL, () => new Response());
  await assertFetchSucceeds(`http://127.0.0.1:${server.addr.port}`, "/");
});
