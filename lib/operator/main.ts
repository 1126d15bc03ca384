// Owns: the program `epochd-operator`: its flags, and the loop of leading and looking. Must not: know what a step is.

import { KubeConfig } from "@kubernetes/client-node";
import { Command, CommanderError, InvalidArgumentError, Option } from "commander";
import { hostPort } from "../base/address.ts";
import { messageOf, reason } from "../base/errors.ts";
import { runtime, version } from "../base/version.ts";
import { type ListenAddress, listenAddressExamples, parseListenAddress } from "../settings/address.ts";
import { Epochds } from "./epochds.ts";
import { Fleets } from "./fleets.ts";
import { Kubernetes } from "./kubernetes.ts";
import { Leader } from "./leader.ts";
import { Listener } from "./listener.ts";
import { openLog, type Tell } from "./log.ts";

interface Flags {
  readonly namespace: string;
  readonly identity: string;
  readonly lease: string;
  readonly apiPort: number;
  readonly apiServerName: string;
  readonly apiCa?: string;
  readonly apiKey: string;
  readonly listen: ListenAddress;
  readonly kubeconfig?: string;
}

/** Between two looks at what does not change. */
const REST_MS = 2_000;
/** After an API server that did not answer. */
const AWAY_MS = 3_000;

/** Resolves to the exit code, when it was told to stop. */
export async function main(args: readonly string[], stop: AbortSignal): Promise<number> {
  const program = command();
  try {
    program.parse([...args], { from: "user" });
  } catch (error) {
    if (error instanceof CommanderError) return error.exitCode === 0 ? 0 : 2;
    throw error;
  }
  const flags = program.opts<Flags>();
  const json = !Deno.stderr.isTerminal();
  const tell = openLog({ form: json ? "json" : "text", colour: !json }, (text) => {
    Deno.stderr.writeSync(new TextEncoder().encode(text));
  });
  let kubernetes: Kubernetes;
  let listener: Listener;
  /** What is read now. */
  let subject = `--api-key ${flags.apiKey}`;
  try {
    Deno.readTextFileSync(flags.apiKey);
    subject = `--api-ca ${flags.apiCa}`;
    if (flags.apiCa !== undefined) Deno.readTextFileSync(flags.apiCa);
    const config = new KubeConfig();
    subject = flags.kubeconfig === undefined ? "the pod's service account" : `--kubeconfig ${flags.kubeconfig}`;
    if (flags.kubeconfig === undefined) config.loadFromCluster();
    else config.loadFromFile(flags.kubeconfig);
    kubernetes = new Kubernetes(config, flags.namespace);
    subject = `--listen ${hostPort(flags.listen.host, flags.listen.port)}`;
    listener = new Listener(flags.listen);
  } catch (error) {
    Deno.stderr.writeSync(new TextEncoder().encode(`error: ${subject}: ${reason(error)}\n`));
    return 2;
  }
  tell({ kind: "operator_started", version, namespace: flags.namespace, identity: flags.identity });
  await lead(kubernetes, flags, listener, tell, stop);
  await listener.close();
  return 0;
}

async function lead(
  kubernetes: Kubernetes,
  flags: Flags,
  listener: Listener,
  tell: Tell,
  stop: AbortSignal,
): Promise<void> {
  const leader = new Leader(kubernetes, flags.lease, flags.identity);
  const epochds = new Epochds({
    port: flags.apiPort,
    serverName: flags.apiServerName,
    // Read each time: they are renewed in place.
    authority: () => flags.apiCa === undefined ? undefined : Deno.readTextFileSync(flags.apiCa),
    key: () => Deno.readTextFileSync(flags.apiKey).trim(),
  });
  const fleets = new Fleets(kubernetes, epochds, tell, () => leader.leads && !stop.aborted);
  let led: boolean | undefined;
  let isAway = false;
  const heard = (error?: unknown) => {
    if (error !== undefined && !isAway) {
      tell({ kind: "api_server_away", problem: messageOf(error).replaceAll("\n", " ").slice(0, 500) });
    }
    if (error === undefined && isAway) tell({ kind: "api_server_back" });
    isAway = error !== undefined;
  };
  // For itself: many silent nodes may hold up a look for longer than a Lease lasts.
  const campaigning = (async () => {
    for (; !stop.aborted; await rest(REST_MS, stop)) await leader.campaign().then(() => heard(), heard);
  })();
  while (!stop.aborted) {
    let restMs = REST_MS;
    try {
      if (leader.leads !== led) tell({ kind: leader.leads ? "operator_leads" : "operator_follows" });
      led = leader.leads;
      listener.metrics.leads(led);
      const objects = await kubernetes.fleets();
      const seen = objects.map(({ metadata, status = {} }) => ({ name: metadata.name!, status }));
      // The others show them too: who forwards a port comes to any of them.
      listener.show(seen);
      if (led) {
        listener.metrics.fleets(seen);
        for (const object of objects) if (await fleets.look(object) === "changed") restMs = 0;
      }
    } catch (error) {
      heard(error);
      restMs = AWAY_MS;
    }
    if (restMs > 0) await rest(restMs, stop);
  }
  await campaigning;
  await leader.leave().catch(() => {});
}

function rest(ms: number, stop: AbortSignal): Promise<void> {
  return new Promise((resolve) => {
    const end = () => {
      clearTimeout(timer);
      stop.removeEventListener("abort", end);
      resolve();
    };
    const timer = setTimeout(end, ms);
    stop.addEventListener("abort", end);
  });
}

function command(): Command {
  const env = (name: string) => Deno.env.get(name);
  return new Command("epochd-operator")
    .description("Brings changes to the Envoys of a fleet node by node, and stops at the first one that fails.")
    .version(`epochd-operator ${version} (${runtime})`, "--version", "print the version and end")
    .helpOption("-h, --help", "print help and end")
    .exitOverride()
    .configureOutput({ getOutHelpWidth: () => 120, getErrHelpWidth: () => 120 })
    .addOption(
      new Option("--namespace <NAME>", "whose EnvoyFleets it serves").env("POD_NAMESPACE").makeOptionMandatory(),
    )
    .addOption(
      new Option("--identity <NAME>", "its name in the Lease").env("POD_NAME").default(
        env("HOSTNAME") ?? Deno.hostname(),
      ),
    )
    .option("--lease <NAME>", "the Lease that says who leads", "epochd-operator")
    .requiredOption("--api-server-name <NAME>", "the name in the certificate of the pods' API")
    .option("--api-ca <FILE>", "the authority of that certificate; default: those that this machine trusts")
    .requiredOption("--api-key <FILE>", "a key of role read")
    .option("--api-port <PORT>", "of the pods' API; of slot b it is the next one", port, 9902)
    .option("--listen <ADDRESS>", "for metrics, health and the page of the fleets", address, {
      kind: "tcp",
      host: "0.0.0.0",
      port: 9903,
    })
    .option("--kubeconfig <FILE>", "default: the service account of the pod");
}

function port(text: string): number {
  const value = Number(text);
  if (!Number.isInteger(value) || value < 1 || value > 65_534) throw new InvalidArgumentError("expected 1 to 65534");
  return value;
}

function address(text: string): ListenAddress {
  const address = parseListenAddress(text);
  if (address === undefined) throw new InvalidArgumentError(`expected ${listenAddressExamples}`);
  return address;
}
