/**
 * The command line and main loop of `epochd-operator`.
 *
 * @module
 */

import { KubeConfig } from "@kubernetes/client-node";
import { Command, CommanderError, InvalidArgumentError, Option } from "commander";
import { formatHostPort } from "../base/address.ts";
import { describeError, getErrorMessage } from "../base/errors.ts";
import { runtime, version } from "../base/version.ts";
import { type ListenAddress, listenAddressExamples, parseListenAddress } from "../settings/address.ts";
import { toNamedStatus } from "../fleet/status.ts";
import { type CertificateFiles, GeneratedCredentials, readFlagFile, readTrustedCertificates } from "./credentials.ts";
import { PodStatusPoller } from "./status_poller.ts";
import { FleetReconciler } from "./reconciler.ts";
import { Kubernetes } from "./kubernetes.ts";
import { LeaderElection } from "./leader.ts";
import { OperatorServer } from "./server.ts";
import { createOperatorLog, type OperatorLog } from "./log.ts";

interface Flags extends CertificateFiles {
  readonly namespace: string;
  readonly identity: string;
  readonly fleet?: string;
  readonly lease: string;
  readonly apiPort: number;
  readonly apiServerName: string;
  readonly apiKey?: string;
  readonly credentialsSecret?: string;
  readonly owner?: string;
  readonly listen: ListenAddress;
  readonly kubeconfig?: string;
}

/** Delay between Lease renewals, and between reconcile passes while nothing changes. */
const POLL_INTERVAL_MS = 2_000;
/** Delay before the next reconcile pass after an API server error. */
const ERROR_BACKOFF_MS = 3_000;

/** Runs the operator until `stop` is aborted. Resolves to the exit code: 0, or 2 for invalid flags or a setup error. */
export async function main(args: readonly string[], stop: AbortSignal): Promise<number> {
  const program = createCommand();
  try {
    program.parse([...args], { from: "user" });
  } catch (error) {
    if (error instanceof CommanderError) return error.exitCode === 0 ? 0 : 2;
    throw error;
  }
  const flags = program.opts<Flags>();
  const json = !Deno.stderr.isTerminal();
  const log = createOperatorLog({ form: json ? "json" : "text", colour: !json }, (text) => {
    Deno.stderr.writeSync(new TextEncoder().encode(text));
  });
  try {
    if (flags.apiKey !== undefined) readFlagFile("--api-key", flags.apiKey);
    else if (flags.credentialsSecret === undefined) throw new Error("--api-key or --credentials-secret is required");
    readTrustedCertificates(flags);
  } catch (error) {
    Deno.stderr.writeSync(new TextEncoder().encode(`error: ${getErrorMessage(error)}\n`));
    return 2;
  }
  let kubernetes: Kubernetes;
  let listener: OperatorServer;
  /** The input that is being loaded, for the error message. */
  let subject = flags.kubeconfig === undefined ? "the pod's service account" : `--kubeconfig ${flags.kubeconfig}`;
  try {
    const config = new KubeConfig();
    if (flags.kubeconfig === undefined) config.loadFromCluster();
    else config.loadFromFile(flags.kubeconfig);
    kubernetes = new Kubernetes(config, flags.namespace, flags.owner);
    subject = `--listen ${formatHostPort(flags.listen.host, flags.listen.port)}`;
    listener = new OperatorServer(flags.listen);
  } catch (error) {
    Deno.stderr.writeSync(new TextEncoder().encode(`error: ${subject}: ${describeError(error)}\n`));
    return 2;
  }
  log({ kind: "operator_started", version, namespace: flags.namespace, identity: flags.identity });
  await runControlLoop(kubernetes, flags, listener, log, stop);
  await listener.close();
  return 0;
}

async function runControlLoop(
  kubernetes: Kubernetes,
  flags: Flags,
  listener: OperatorServer,
  log: OperatorLog,
  stop: AbortSignal,
): Promise<void> {
  const leader = new LeaderElection(kubernetes, flags.lease, flags.identity);
  const generated = flags.credentialsSecret === undefined
    ? undefined
    : new GeneratedCredentials(kubernetes, flags.credentialsSecret, flags.apiServerName, log);
  const poller = new PodStatusPoller({
    port: flags.apiPort,
    serverName: flags.apiServerName,
    // Read the CA and the key on every use, because kubelet updates mounted Secrets in place.
    authority: () => readTrustedCertificates(flags) ?? generated?.current?.ca,
    key: () => flags.apiKey === undefined ? generated!.current!.key : readFlagFile("--api-key", flags.apiKey).trim(),
  });
  const reconciler = new FleetReconciler(kubernetes, poller, log, () => leader.isLeader && !stop.aborted);
  let wasLeader: boolean | undefined;
  let isUnreachable = false;
  const onApiServerResult = (error?: unknown) => {
    if (error !== undefined && !isUnreachable) {
      log({ kind: "api_server_unreachable", problem: getErrorMessage(error).replaceAll("\n", " ").slice(0, 500) });
    }
    if (error === undefined && isUnreachable) log({ kind: "api_server_restored" });
    isUnreachable = error !== undefined;
  };
  // Renew the Lease in a separate loop: with many unreachable nodes, one reconcile pass can outlast the Lease.
  const renewalLoop = (async () => {
    for (; !stop.aborted; await sleep(POLL_INTERVAL_MS, stop)) {
      await leader.acquireOrRenew().then(() => onApiServerResult(), onApiServerResult);
    }
  })();
  while (!stop.aborted) {
    let delayMs = POLL_INTERVAL_MS;
    try {
      if (leader.isLeader !== wasLeader) log({ kind: leader.isLeader ? "operator_leads" : "operator_follows" });
      wasLeader = leader.isLeader;
      listener.metrics.setLeader(wasLeader);
      // Without credentials every pod would appear silent, so do not reconcile until they are available.
      const hasCredentials = await generated?.refresh() ?? true;
      const objects = (await kubernetes.listFleets())
        .filter(({ metadata }) => flags.fleet === undefined || metadata.name === flags.fleet);
      const seen = objects.map(toNamedStatus);
      // Followers serve the status too, because `kubectl port-forward` may pick any replica.
      listener.setFleets(seen);
      if (wasLeader && hasCredentials) {
        listener.metrics.setFleets(seen);
        for (const object of objects) if (await reconciler.reconcile(object) === "changed") delayMs = 0;
      }
    } catch (error) {
      onApiServerResult(error);
      delayMs = ERROR_BACKOFF_MS;
    }
    if (delayMs > 0) await sleep(delayMs, stop);
  }
  await renewalLoop;
  await leader.release().catch(() => {});
}

function sleep(ms: number, stop: AbortSignal): Promise<void> {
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

function createCommand(): Command {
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
    .option("--fleet <NAME>", "manage only this EnvoyFleet; default: all in the namespace")
    .option("--lease <NAME>", "name of the Lease used for leader election", "epochd-operator")
    .requiredOption("--api-server-name <NAME>", "server name to verify in the TLS certificate of the pods' epochd API")
    .option("--api-ca <FILE>", "CA certificate for the pods' epochd API; default: the system's trusted CAs")
    .option("--api-cert <FILE>", "certificate chain of the pods' epochd API, trusted if there is no --api-ca file")
    .option("--api-key <FILE>", "file containing an epochd API key with the read role")
    .option(
      "--credentials-secret <NAME>",
      "Secret to create with a generated certificate and API key; the default for --api-ca and --api-key",
    )
    .option("--owner <NAME>", "ServiceAccount whose deletion also deletes the operator's Secret and ConfigMaps")
    .option("--api-port <PORT>", "port of the pods' epochd API; slot b uses the next port", parsePort, 9902)
    .option("--listen <ADDRESS>", "address for metrics, health checks and the fleet status page", parseAddress, {
      kind: "tcp",
      host: "0.0.0.0",
      port: 9903,
    })
    .option("--kubeconfig <FILE>", "kubeconfig to use; default: the pod's service account");
}

function parsePort(text: string): number {
  const value = Number(text);
  if (!Number.isInteger(value) || value < 1 || value > 65_534) throw new InvalidArgumentError("expected 1 to 65534");
  return value;
}

function parseAddress(text: string): ListenAddress {
  const address = parseListenAddress(text);
  if (address === undefined) throw new InvalidArgumentError(`expected ${listenAddressExamples}`);
  return address;
}
