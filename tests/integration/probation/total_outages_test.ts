/**
 * Tests each kind of total outage in docs/reference/error-check.md with 50 concurrent clients. They wait for their
 * responses and move in step, so one sample can show only the beginnings of requests, and the next only their ends.
 *
 * @module
 */
import assert from "node:assert/strict";
import { hasOpenssl, makeAuthority, makeCertificate } from "../../support/certificates.ts";
import type { Json } from "../../support/envoy/listeners.ts";
import { freePort } from "../../support/ports.ts";
import { createFixture, type Fixture } from "../fixture.ts";
import {
  addCluster,
  applyChange,
  assertRolledBack,
  type ClientOptions,
  denyAllRequests,
  editFilter,
  editRoute,
  rewritePath,
  startClients,
  startWithErrorCheck,
} from "./error_fixture.ts";

const API = "type.googleapis.com/envoy.extensions";
/** The upstream sends the headers and one chunk, and the rest half a second later. */
const SLOW_BODY = "/stream?chunks=2&everyMs=500";

type Change = (bootstrap: Json, fixture: Fixture) => void;

interface Protocol {
  readonly path?: string;
  /** Applied to the good bootstrap and to the bad one. */
  readonly prepare?: Change;
  readonly clients?: ClientOptions;
  readonly outages: Readonly<Record<string, readonly [Change, why: RegExp]>>;
}

const getListener = (bootstrap: Json): Json => bootstrap.static_resources.listeners[0];
const getChain = (bootstrap: Json): Json => getListener(bootstrap).filter_chains[0];
const cutBodies: Change = (b) => editRoute(b).route.timeout = "0.25s";
const stallBodies = rewritePath("/stream?everyMs=5000&ignored=");

function buildExtension(type: string, fields: Json): Json {
  return { name: type, typed_config: { "@type": `${API}.${type}`, ...fields } };
}

function serveTls(issuer: string, more: Json = {}): Change {
  return (bootstrap, { directory }) => {
    const { certPath, keyPath } = makeCertificate(directory, crypto.randomUUID(), { issuer, altNames: "IP:127.0.0.1" });
    const tls_certificates = [{ certificate_chain: { filename: certPath }, private_key: { filename: keyPath } }];
    getChain(bootstrap).transport_socket = buildExtension("transport_sockets.tls.v3.DownstreamTlsContext", {
      common_tls_context: { tls_certificates, ...more },
    });
  };
}

const PROTOCOLS: Readonly<Record<string, Protocol>> = {
  HTTP: {
    clients: { timeoutMs: 1_500 },
    outages: {
      "a refused connection": [(b) => getListener(b).address.socket_address.port_value = freePort(), /is gone/],
      "no filter chain": [(b) => getChain(b).filter_chain_match = { destination_port: 1 }, /filter chain match/],
      "5xx": [rewritePath("/status?code=503&ignored="), /5xx|failed upstream/],
      "4xx": [rewritePath("/status?code=404&ignored="), /4xx/],
      "3xx": [rewritePath("/status?code=302&ignored="), /3xx/],
      "no response": [rewritePath("/slow?ms=3000&ignored="), /given up|cancelled/],
      "a body that is cut off": [cutBodies, /cut off|5xx|failed upstream/],
      "a body that stalls": [stallBodies, /cancelled/],
    },
  },
  TLS: {
    prepare: serveTls("ca"),
    outages: {
      "a failed handshake": [
        serveTls("ca", { tls_params: { tls_maximum_protocol_version: "TLSv1_2", cipher_suites: ["AES128-SHA"] } }),
        /failed at TLS|without a valid request/,
      ],
      "a certificate that they reject": [serveTls("other"), /failed at TLS|without a valid request/],
    },
  },
  gRPC: {
    path: "/a.Service/Method",
    prepare: (b) => {
      editFilter(b).http_filters.unshift(buildExtension("filters.http.grpc_stats.v3.FilterConfig", {}));
      rewritePath("/slow?ms=500&ignored=")(b);
    },
    clients: { headers: { "content-type": "application/grpc" } },
    outages: {
      "an unknown cluster": [(b) => editRoute(b).route.cluster = "typo", /unknown cluster/],
      "no route": [(b) => editRoute(b).match.prefix = "/typo", /had no route/],
      "a denial": [denyAllRequests, /denied/],
      "a dead upstream": [(b) => editRoute(b).route.cluster = addCluster(b, "dead", freePort()), /^cluster dead/],
      "an error status": [rewritePath("/grpc?status=14&ignored="), /error status|failed upstream/],
    },
  },
  TCP: {
    prepare: (b) => {
      const fields = { stat_prefix: "tcp", cluster: "upstream" };
      getChain(b).filters = [buildExtension("filters.network.tcp_proxy.v3.TcpProxy", fields)];
    },
    clients: { headers: { connection: "close" } },
    outages: {
      "an unknown cluster": [(b) => editFilter(b).cluster = "typo", /unknown cluster/],
      "a dead upstream": [(b) => editFilter(b).cluster = addCluster(b, "dead", freePort()), /no upstream/],
      "a denial": [
        (b) =>
          getChain(b).filters.unshift(
            buildExtension("filters.network.rbac.v3.RBAC", { stat_prefix: "network", rules: {} }),
          ),
        /RBAC/,
      ],
    },
  },
};

for (const [protocol, { path = SLOW_BODY, prepare, clients: options, outages }] of Object.entries(PROTOCOLS)) {
  const isTls = protocol === "TLS";
  for (const [outage, [breakIt, why]] of Object.entries(outages)) {
    Deno.test(
      `a change that gives 50 ${protocol} clients ${outage} is rolled back`,
      { ignore: isTls && !hasOpenssl },
      async () => {
        await using fixture = createFixture();
        const [caPath] = isTls ? ["ca", "other"].map((name) => makeAuthority(fixture.directory, name).certPath) : [];
        fixture.editBootstrap({ change: (b) => prepare?.(b, fixture) });
        const epochd = await startWithErrorCheck(fixture, "30s");
        const url = `${isTls ? "https" : "http"}://127.0.0.1:${fixture.listener.port}${path}`;
        await using clients = startClients(url, { ...options, caPath, concurrency: 50 });
        await clients.waitFor(200);
        const change = (b: Json) => [prepare, breakIt].forEach((one) => one?.(b, fixture));
        await assertRolledBack(epochd, await applyChange(fixture, epochd, { change }), why);
      },
    );
  }
}

for (const [outage, breakIt] of [["are cut off", cutBodies], ["stall", stallBodies]] as const) {
  Deno.test(`without earlier traffic, responses in progress do not pass a change whose bodies ${outage}`, async () => {
    await using fixture = createFixture();
    const epochd = await startWithErrorCheck(fixture, "4s");
    const ended = applyChange(fixture, epochd, { change: (b) => breakIt(b, fixture) });
    await epochd.waitForEvent("handoff_live");
    const url = `http://127.0.0.1:${fixture.listener.port}${SLOW_BODY}`;
    await using _ = startClients(url, { concurrency: 50, timeoutMs: 700 });
    const { outcome, why } = await ended;
    assert.notEqual(outcome, "passed", String(why));
  });
}
