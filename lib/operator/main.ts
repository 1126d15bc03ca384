/**
 * The command line and main loop of `epochd-operator`.
 *
 * @module
 */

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

/** Delay between Lease renewals, and between reconcile passes while nothing changes. */
const REST_MS = 2_000;
/** Delay before the next reconcile pass after an API server error. */
const AWAY_MS = 3_000;

/** Runs the operator until `stop` is aborted. Resolves to the exit code: 0, or 2 for invalid flags or a setup error. */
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
  /** The input that is being loaded, for the error message. */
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
    // Read the CA and the key on every use, because kubelet updates mounted Secrets in place.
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
  // Renew the Lease in a separate loop: with many unreachable nodes, one reconcile pass can outlast the Lease.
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
      // Followers serve the status too, because `kubectl port-forward` may pick any replica.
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
    .description("Rolls out changes to a fleet of Envoys node by node, and stops at the first node that fails.")
    .version(`epochd-operator ${version} (${runtime})`, "--version", "print the version and exit")
    .helpOption("-h, --help", "print help and exit")
    .exitOverride()
    .configureOutput({ getOutHelpWidth: () => 120, getErrHelpWidth: () => 120 })
    .addOption(
      new Option("--namespace <NAME>", "namespace of the EnvoyFleets to manage").env("POD_NAMESPACE")
        .makeOptionMandatory(),
    )
    .addOption(
      new Option("--identity <NAME>", "name of this replica in the leader election").env("POD_NAME").default(
        env("HOSTNAME") ?? Deno.hostname(),
      ),
    )
    .option("--lease <NAME>", "name of the Lease used for leader election", "epochd-operator")
    .requiredOption("--api-server-name <NAME>", "server name to verify in the TLS certificate of the pods' epochd API")
    .option("--api-ca <FILE>", "CA certificate for the pods' epochd API; default: the system's trusted CAs")
    .requiredOption("--api-key <FILE>", "file containing an epochd API key with the read role")
    .option("--api-port <PORT>", "port of the pods' epochd API; slot b uses the next port", port, 9902)
    .option("--listen <ADDRESS>", "address for metrics, health checks and the fleet status page", address, {
      kind: "tcp",
      host: "0.0.0.0",
      port: 9903,
    })
    .option("--kubeconfig <FILE>", "kubeconfig to use; default: the pod's service account");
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
