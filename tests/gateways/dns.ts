/**
 * A minimal DNS server for the test cluster, which has no cluster DNS of its own.
 *
 * @module
 */
import { existsSync } from "node:fs";
import { type Cluster, NODE_ADDRESS } from "../cluster/support/cluster.ts";

const PROGRAM = "/usr/sbin/dnsmasq";

export function dnsSkipReason(): string | undefined {
  return existsSync(PROGRAM) ? undefined : "dnsmasq is missing (Debian: dnsmasq-base)";
}

/** Starts dnsmasq to resolve one Service, given as NAME.NAMESPACE, to `address`. */
export function startDnsServer(cluster: Cluster, service: string, address: string): AsyncDisposable {
  const child = cluster.spawnInNodeNetwork(PROGRAM, [
    ...["--keep-in-foreground", "--conf-file=/dev/null", "--pid-file=", "--user=root", "--no-resolv", "--no-hosts"],
    ...[`--listen-address=${NODE_ADDRESS}`, "--bind-interfaces", "--log-facility=/dev/null"],
    ...["--local=/cluster.local/", `--host-record=${service}.svc.cluster.local,${address}`],
  ]);
  return {
    async [Symbol.asyncDispose]() {
      child.kill("SIGTERM");
      await child.output();
    },
  };
}
