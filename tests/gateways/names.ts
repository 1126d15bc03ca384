// Owns: names of Services for the pods of the test cluster, each leading to one pod. Must not: know Kubernetes.
import { existsSync } from "node:fs";
import { type Cluster, NODE_ADDRESS } from "../cluster/support/cluster.ts";

const PROGRAM = "/usr/sbin/dnsmasq";

export function namesObstacle(): string | undefined {
  return existsSync(PROGRAM) ? undefined : "dnsmasq is missing (Debian: dnsmasq-base)";
}

/** `service`: NAME.NAMESPACE. */
export function serveName(cluster: Cluster, service: string, address: string): AsyncDisposable {
  const child = cluster.spawnOnNode(PROGRAM, [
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
