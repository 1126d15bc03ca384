/**
 * Tests the operator's HTTP endpoints and their access rules.
 *
 * @module
 */
import assert from "node:assert/strict";
import { OperatorServer } from "../../../lib/operator/server.ts";
import { main } from "../../../lib/operator/main.ts";
import { HttpConnection } from "../../support/traffic/http_client.ts";
import { tempDir } from "../../support/tempdir.ts";

Deno.test("the operator serves metrics and health to everyone, and fleet status only to localhost", async () => {
  const listener = new OperatorServer({ host: "0.0.0.0", port: 0 });
  try {
    const sendRequest = async (path: string, method = "GET", host = "localhost") => {
      const connection = HttpConnection.wrap(await Deno.connect({ port: listener.port }), host);
      try {
        return await connection.request({ path, method });
      } finally {
        connection.close();
      }
    };
    const fetchStatus = async (...call: Parameters<typeof sendRequest>) => (await sendRequest(...call)).status;
    assert.deepEqual(await Promise.all(["/healthz", "/", "/fleets", "/nothing"].map((path) => fetchStatus(path))), [
      200,
      200,
      503,
      404,
    ]);
    assert.match((await sendRequest("/metrics")).body, /^epochd_operator_leads 0$/m);
    const fleets = [{ name: "edge", status: { phase: "Current" } }];
    listener.setFleets(fleets);
    const { body, headers } = await sendRequest("/fleets");
    assert.deepEqual([JSON.parse(body), headers.get("age")], [fleets, "0"]);
    assert.equal(await fetchStatus("/fleets", "POST"), 405);
    // DNS rebinding: if an attacker's host name resolves to this machine, the browser treats the request as
    // same-origin.
    for (const path of ["/", "/fleets"]) assert.equal(await fetchStatus(path, "GET", "attacker.example"), 403);

    using elsewhere = Deno.createHttpClient({ localAddress: "127.0.0.6" });
    const fetchFromOtherAddress = async (path: string) => {
      const response = await fetch(`http://127.0.0.1:${listener.port}${path}`, { client: elsewhere });
      return [response.status, await response.text()];
    };
    assert.equal((await fetchFromOtherAddress("/healthz"))[0], 200);
    const [status, text] = await fetchFromOtherAddress("/fleets");
    assert.equal(status, 403);
    assert.match(String(text), /kubectl port-forward/);
  } finally {
    await listener.close();
  }
});

Deno.test("the operator exits 2 if its listen address is in use", async () => {
  await using directory = tempDir();
  const listener = new OperatorServer({ host: "127.0.0.1", port: 0 });
  try {
    const config = {
      "clusters": [{ name: "here", cluster: { server: "http://127.0.0.1:1" } }],
      "contexts": [{ name: "here", context: { cluster: "here" } }],
      "current-context": "here",
    };
    const given = {
      "namespace": "edge",
      "api-server-name": "edge",
      "api-key": directory.write("key", "x"),
      "kubeconfig": directory.write("config", JSON.stringify(config)),
      "listen": `127.0.0.1:${listener.port}`,
    };
    const args = Object.entries(given).flatMap(([name, value]) => [`--${name}`, value]);
    assert.equal(await main(args, AbortSignal.timeout(60_000)), 2);
  } finally {
    await listener.close();
  }
});
