import type { BootstrapOptions } from "./bootstrap.ts";
import { freePort } from "../ports.ts";

/**
 * Returns options for a bootstrap that passes preflight but fails at startup, because its second listener cannot bind.
 * The new Envoy exits after it has attached to the shared memory.
 *
 * epochd's address check skips listeners that have socket options, because it cannot know their effect.
 */
export function unbindableListenerOptions(): Partial<BootstrapOptions> {
  return {
    extraListenPorts: [freePort()],
    change: (it) => {
      const listener = it.static_resources.listeners[1];
      listener.address.socket_address.address = "192.0.2.1";
      // Level 1, name 9 is SOL_SOCKET, SO_KEEPALIVE.
      listener.socket_options = [{ level: 1, name: 9, int_value: 1, state: "STATE_PREBIND" }];
    },
  };
}
