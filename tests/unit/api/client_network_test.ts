import assert from "node:assert/strict";
import { findLargestClientGroup, getClientNetwork } from "../../../lib/http/client_network.ts";

Deno.test("connection limits group clients by IPv4 address or by IPv6 /64 network", () => {
  const clients = ["2001:db8::1", "2001:db8:0:0:ffff::2", "2001:db8:0:1::1", "10.0.0.1", "10.0.0.2", "::ffff:10.0.0.1"];
  const networks = clients.map(getClientNetwork);
  assert.equal(networks[0], networks[1]);
  assert.equal(new Set(networks).size, 5);
  assert.equal(getClientNetwork("fe80::1%eth0"), getClientNetwork("fe80::2"));
  assert.equal(getClientNetwork(""), "");
  const members = clients.map((address) => ({ from: getClientNetwork(address), address }));
  assert.deepEqual(findLargestClientGroup(members).map(({ address }) => address), [
    "2001:db8::1",
    "2001:db8:0:0:ffff::2",
  ]);
});
