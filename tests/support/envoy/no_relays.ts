import type { Relays } from "../../../lib/adapters/relay/relays.ts";

/** Lets `EnvoyProcesses` start a program that is not Envoy, and so needs neither sockets nor a relay. */
export const NO_RELAYS: Pick<Relays, "startEnvoy"> = {
  startEnvoy({ epoch }, spawn) {
    const directory = { number: epoch, path: "/state/sockets", socketPath: "/state/sockets/e" };
    return { process: spawn(directory), directory, adminPort: undefined };
  },
};
