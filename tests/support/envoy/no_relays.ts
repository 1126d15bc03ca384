import type { Relays } from "../../../lib/adapters/relay/relays.ts";

/** Lets `EnvoyProcesses` start a program that is not Envoy, and so needs neither sockets nor a relay. */
export const NO_RELAYS: Pick<Relays, "startEnvoy"> = { startEnvoy: (_request, spawn) => spawn("/state/sockets/e") };
