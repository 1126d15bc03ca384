import { NODE_ADDRESS } from "../cluster/support/cluster.ts";
import { UPSTREAM_PORT } from "../cluster/support/release.ts";

export const UPSTREAM = { name: "upstream", port: UPSTREAM_PORT } as const;

/**
 * Returns a Service and EndpointSlice for the test upstream. It has no selector, because the upstream runs on the node.
 */
export function upstreamService(): unknown {
  const metadata = { name: UPSTREAM.name };
  const ports = [{ name: "http", port: UPSTREAM.port }];
  return {
    apiVersion: "v1",
    kind: "List",
    items: [
      { apiVersion: "v1", kind: "Service", metadata, spec: { ports } },
      {
        apiVersion: "discovery.k8s.io/v1",
        kind: "EndpointSlice",
        metadata: { ...metadata, labels: { "kubernetes.io/service-name": UPSTREAM.name } },
        addressType: "IPv4",
        ports,
        endpoints: [{ addresses: [NODE_ADDRESS], conditions: { ready: true } }],
      },
    ],
  };
}
