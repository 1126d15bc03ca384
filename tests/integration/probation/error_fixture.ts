/**
 * An epochd with `rollback_on: errors`, clients at a fixed rate, and the bootstrap edits that the error check is tested with.
 *
 * @module
 */
import assert from "node:assert/strict";
import type { BootstrapOptions } from "../../support/envoy/bootstrap.ts";
import type { Json } from "../../support/envoy/listeners.ts";
import type { Epochd } from "../../support/epochd.ts";
import type { LogEvent } from "../../support/log_lines.ts";
import { until } from "../../support/until.ts";
import type { Fixture } from "../fixture.ts";

export interface ClientOptions {
  readonly requestsPerSecond?: number;
  /** Replaces the fixed rate by this many clients, each of which sends a request within 50 ms after its last has ended. */
  readonly concurrency?: number;
  readonly headers?: Readonly<Record<string, string>>;
  /** How long a client waits for a complete response. */
  readonly timeoutMs?: number;
  readonly caPath?: string;
}

export interface Clients extends AsyncDisposable {
  readonly counts: { readonly successes: number; readonly failures: number };
  /** Waits for this many more requests to succeed or to fail. */
  waitFor(count: number, outcome?: "successes" | "failures"): Promise<void>;
}

/** Sends requests, by default 100 a second, whether or not the earlier ones have finished. */
export function startClients(url: string, options: ClientOptions = {}): Clients {
  const { requestsPerSecond = 100, concurrency, headers, timeoutMs = 20_000, caPath } = options;
  const client = Deno.createHttpClient({ caCerts: caPath ? [Deno.readTextFileSync(caPath)] : [], http2: false });
  const counts = { successes: 0, failures: 0 };
  const inFlight = new Set<Promise<unknown>>();
  const send = async () => {
    const abort = new AbortController();
    const timer = setTimeout(() => abort.abort(), timeoutMs);
    const isSuccess = await fetch(url, { client, headers, signal: abort.signal, redirect: "manual" }).then(
      async (response) => {
        await response.arrayBuffer();
        return response.ok && !response.headers.has("grpc-status");
      },
    ).catch(() => false);
    clearTimeout(timer);
    counts[isSuccess ? "successes" : "failures"]++;
  };
  const interval = setInterval(() => {
    for (let count = concurrency === undefined ? 1 : concurrency - inFlight.size; count > 0; count--) {
      const request: Promise<unknown> = send().then(() => inFlight.delete(request));
      inFlight.add(request);
    }
  }, concurrency === undefined ? 1_000 / requestsPerSecond : 50);
  return {
    counts,
    async waitFor(count, outcome = "successes") {
      const goal = counts[outcome] + count;
      await until(`${count} more ${outcome} at ${url}`, () => counts[outcome] >= goal);
    },
    async [Symbol.asyncDispose]() {
      clearInterval(interval);
      await Promise.all(inFlight);
      client.close();
    },
  };
}

/** Starts epochd. Draining epochs stay for as long as they have a stream. */
export function startWithErrorCheck(fixture: Fixture, probation: string, ...flags: string[]): Promise<Epochd> {
  return fixture.start({
    drainTimeMs: 1_000,
    parentShutdownTimeMs: 300_000,
    extraArguments: ["--rollback-on", "errors", "--probation", probation, ...flags],
  });
}

/** Edits the bootstrap and returns the event that ends the change's probation. */
export function applyChange(fixture: Fixture, epochd: Epochd, changes: Partial<BootstrapOptions>): Promise<LogEvent> {
  const since = epochd.log.nextEventIndex();
  fixture.editBootstrap({ generation: crypto.randomUUID(), ...changes });
  return epochd.waitForEvent("probation_ended", undefined, { since });
}

export function assertOutcome(ended: LogEvent, outcome: "passed" | "failed" | "unknown", why: RegExp): void {
  assert.equal(ended.outcome, outcome, String(ended.why));
  assert.match(String(ended.why), why);
}

/** Asserts that a probation has failed for this reason, and waits until the rollback serves. */
export async function assertRolledBack(epochd: Epochd, ended: LogEvent, why: RegExp): Promise<void> {
  assertOutcome(ended, "failed", why);
  await epochd.waitForEvent("handoff_live", undefined, { since: epochd.log.events.indexOf(ended) });
}

/** Returns the configuration of a listener's last network filter. Changing it does not affect other listeners. */
export function editFilter(bootstrap: Json, listenerName = "main"): Json {
  const listener = bootstrap.static_resources.listeners.find(({ name }: Json) => name === listenerName);
  listener.filter_chains = structuredClone(listener.filter_chains);
  return listener.filter_chains[0].filters.at(-1).typed_config;
}

/** Returns the route for `/`, which leads to the upstream. */
export function editRoute(bootstrap: Json, listenerName?: string): Json {
  const { route_config } = editFilter(bootstrap, listenerName);
  route_config.validate_clusters = false;
  return route_config.virtual_hosts[0].routes.at(-1);
}

/** Adds a cluster with one endpoint, and returns its name. */
export function addCluster({ static_resources: { clusters } }: Json, name: string, port: number): string {
  const cluster = structuredClone(clusters[0]);
  cluster.name = cluster.load_assignment.cluster_name = name;
  cluster.load_assignment.endpoints[0].lb_endpoints[0].endpoint.address.socket_address.port_value = port;
  clusters.push(cluster);
  return name;
}

/** Makes the main listener send every request to this path of the upstream. */
export function rewritePath(path: string, more: Json = {}): (bootstrap: Json) => void {
  return (bootstrap) => Object.assign(editRoute(bootstrap).route, { prefix_rewrite: path, ...more });
}

/** Adds an RBAC filter that admits no client. */
export function denyAllRequests(bootstrap: Json): void {
  const typed_config = { "@type": "type.googleapis.com/envoy.extensions.filters.http.rbac.v3.RBAC", rules: {} };
  editFilter(bootstrap).http_filters.unshift({ name: "rbac", typed_config });
}
