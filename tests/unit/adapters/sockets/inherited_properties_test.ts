import assert from "node:assert/strict";
import { findStaticListeners } from "../../../../lib/adapters/bootstrap/static_addresses.ts";
import { checkInheritable } from "../../../../lib/adapters/sockets/inherited_properties.ts";
import type { JsonObject } from "../../../../lib/base/proto_json.ts";

function parse({ socket_address, ...fields }: JsonObject) {
  const address = { socket_address: { address: "::", port_value: 443, ...socket_address as JsonObject } };
  return findStaticListeners([{ static_resources: { listeners: [{ address, ...fields }] } }]);
}

const withOption = (level: number, name: number) => ({ socket_options: [{ level, name, int_value: 1 }] });
const UDP = { socket_address: { protocol: "UDP" } };

/** Each case has the listener's fields before and after an edit, and the start of the refusal, if any. */
const CASES: Record<string, readonly [JsonObject, JsonObject, string?]> = {
  "ipv4_compat": [{}, { socket_address: { ipv4_compat: true } }, "ipv4_compat of the listener on tcp://[::]:443"],
  "ipv4_compat together with the port": [{}, { socket_address: { ipv4_compat: true, port_value: 444 } }],
  "enable_mptcp": [{ enable_mptcp: true }, {}, "enable_mptcp of"],
  "SO_BINDTOIFINDEX": [{}, withOption(1, 62), "the socket option with level 1 and name 62"],
  "TCP_NODELAY": [withOption(6, 1), {}],
  "SO_ATTACH_REUSEPORT_CBPF, which cannot be read,": [withOption(1, 51), {}, "the socket option with level 1"],
  "a UDP socket that adds an option": [UDP, { ...UDP, ...withOption(1, 8) }],
  "a UDP socket that removes an option": [{ ...UDP, ...withOption(1, 8) }, UDP, "the socket option with level 1"],
};

for (const [name, [before, after, expected]] of Object.entries(CASES)) {
  Deno.test(`an edit of ${name} is ${expected === undefined ? "accepted" : "refused"}`, () => {
    const detail = checkInheritable(parse(before), parse(after))?.detail;
    assert.equal(detail?.slice(0, expected?.length), expected);
  });
}
