import assert from "node:assert/strict";
import { getFromRemoteSupervisor } from "../../../lib/api/client/remote.ts";
import { hasOpenssl, makeAuthority, makeCertificate } from "../../support/certificates.ts";
import { tempDir } from "../../support/tempdir.ts";
import { until, within } from "../../support/until.ts";

for (const moment of ["before the handshake", "in the middle of the body"] as const) {
  Deno.test(`a request to a remote node times out if the node stops responding ${moment}`, {
    ignore: !hasOpenssl,
  }, async () => {
    await using dir = tempDir();
    const authority = Deno.readTextFileSync(makeAuthority(dir).certPath);
    const { certPath, keyPath } = makeCertificate(dir, "node", { altNames: "DNS:node.test" });
    const at = { hostname: "127.0.0.1", port: 0 };
    const respondsPartially = moment === "in the middle of the body";
    using listener = respondsPartially
      ? Deno.listenTls({ ...at, cert: Deno.readTextFileSync(certPath), key: Deno.readTextFileSync(keyPath) })
      : Deno.listen(at);
    const address = { host: at.hostname, port: listener.addr.port, serverName: "node.test", authority };
    const pending = getFromRemoteSupervisor(address, "/v1/status", 1_000);
    using connection = await within<Deno.Conn>("the client to connect", listener.accept());
    if (respondsPartially) {
      await connection.write(new TextEncoder().encode('HTTP/1.1 200 OK\r\n\r\n{"serv')).catch(() => {});
    }
    assert.match(JSON.stringify(await within("the request to time out", pending)), /did not respond within/);
    if (!respondsPartially) return;
    await until(
      "the client has closed the connection",
      async () => await connection.read(new Uint8Array(4_096)).catch(() => null) === null,
    );
  });
}
