/**
 * `epochd doctor` checks for bootstrap settings that Envoy accepts but that lose traffic in a hot restart.
 *
 * @module
 */

import { findFlagValue } from "../config/rules/envoy_args.ts";
import { readEnvoyVersion } from "../adapters/envoy/restricted_admin.ts";
import { parseBootstrapYaml } from "../adapters/bootstrap/bootstrap_yaml.ts";
import { listStaticListeners } from "../adapters/bootstrap/static_addresses.ts";
import { MAX_SAFE_DRAIN_TIME_MS, resetsStreamsInDrain, STREAM_RESET_FIX } from "../adapters/envoy/stream_resets.ts";
import { readTextSync } from "../base/content.ts";
import { formatDuration } from "../base/duration.ts";
import { extractEnvoyReleaseNumber, isEnvoyAtLeast } from "../core/model/epoch.ts";
import { type CheckedService, type CheckResult, fail, type Finding, ok, unknown, warn } from "./check.ts";
import { asJsonObject, getProtoDurationMs, getProtoField, isProtoEnum, type JsonObject } from "../base/proto_json.ts";

/**
 * Checks the bootstrap for UDP listeners without QUIC, and for an `initial_fetch_timeout` that lets a successor become
 * LIVE without its configuration.
 */
export async function checkUdpListenersAndFetchTimeouts(
  { config, serving }: CheckedService,
): Promise<readonly Finding[]> {
  const bootstraps = readParsedBootstraps(config.envoyConfig, findFlagValue(config.envoyArgs, "--config-yaml"));
  if (bootstraps === undefined) {
    const unreadable = unknown(`cannot read or parse ${config.envoyConfig}; see the preflight check`);
    return [{ check: "udp", ...unreadable }, { check: "control_plane", ...unreadable }];
  }
  const raw = findNonQuicUdpListeners(bootstraps);
  // UDP packet loss depends on the Envoy version of the next handoff's parent: the serving Envoy, or else the binary
  // that would be started.
  const version = raw.length === 0 ? undefined : serving?.identity?.version ?? await readEnvoyVersion(config.envoyPath);
  return [
    { check: "udp", ...checkUdpListeners(bootstraps, raw, version, config.udpParentShutdownTimeMs) },
    { check: "control_plane", ...checkFetchTimeouts(bootstraps, config.liveTimeoutMs) },
  ];
}

/** Checks that neither the serving Envoy nor the next one would reset WebSocket streams with this `drain_time`. */
export async function checkStreamsSurviveDrain({ config, serving }: CheckedService): Promise<CheckResult> {
  const { drainTimeMs, envoyConfig: bootstrapPath, envoyArgs } = config;
  const setting = `drain_time ${formatDuration(drainTimeMs)}`;
  const survive = ok(`WebSocket and CONNECT streams survive ${setting}`);
  if (drainTimeMs <= MAX_SAFE_DRAIN_TIME_MS) return survive;
  const versions = [serving?.identity?.version, await readEnvoyVersion(config.envoyPath)]
    .filter((version) => version !== undefined);
  if (versions.length === 0) {
    return unknown(`Envoy 1.40 and later reset WebSocket streams with ${setting}, and the version is unknown`);
  }
  const affected = versions.find((version) => resetsStreamsInDrain({ version, drainTimeMs, bootstrapPath, envoyArgs }));
  return affected === undefined ? survive : warn(
    `Envoy ${extractEnvoyReleaseNumber(affected)} resets WebSocket and CONNECT streams in the last third of ${setting}`,
    STREAM_RESET_FIX,
  );
}

function readParsedBootstraps(path: string, configYaml: string | undefined): readonly JsonObject[] | undefined {
  try {
    const texts = [readTextSync(path), ...(configYaml === undefined ? [] : [configYaml])];
    const trees = texts.map((text) => {
      const read = parseBootstrapYaml(text || "{}");
      return read.kind === "read" ? asJsonObject(read.value) : undefined;
    });
    return trees.every((tree) => tree !== undefined) ? trees : undefined;
  } catch {
    return undefined;
  }
}

/** Returns the static UDP listeners that do not use QUIC. */
function findNonQuicUdpListeners(bootstraps: readonly JsonObject[]): readonly JsonObject[] {
  return listStaticListeners(bootstraps).filter((listener) => isUdpListener(listener) && !isQuicListener(listener));
}

/**
 * The first Envoy version that loses no UDP packets as the parent of a hot restart. Measured with 1.38.3 or 1.39.3 as
 * the parent and any child: on a UDP listener without QUIC, new sessions get no response from LIVE until the parent
 * exits, and established ones none from a second later. HTTP/3 works in all versions, because its packets are forwarded
 * to the parent.
 */
const FIRST_LOSSLESS_UDP_VERSION = [1, 40] as const;

function checkUdpListeners(
  bootstraps: readonly JsonObject[],
  nonQuicListeners: readonly JsonObject[],
  version: string | undefined,
  parentShutdownTimeMs: number,
): CheckResult {
  const dynamic = bootstraps.some((tree) =>
    getProtoField(asJsonObject(getProtoField(tree, "dynamic_resources")), "lds_config") !== undefined
  );
  const caveat = dynamic ? "; listeners from a control plane were not checked" : "";
  const limit = `; only one epoch can drain, and it runs for ${formatDuration(parentShutdownTimeMs)}`;
  if (nonQuicListeners.length === 0) {
    const quic = listStaticListeners(bootstraps).filter(isUdpListener).length;
    return ok(
      quic === 0
        ? `no UDP listener${caveat}`
        : `${quic} HTTP/3 listener${quic === 1 ? "" : "s"}, not interrupted by a handoff${limit}${caveat}`,
    );
  }
  const summary = `UDP without QUIC: ${nonQuicListeners.map(describeListener).join(", ")}`;
  if (version === undefined) {
    return unknown(
      `${summary}; whether a handoff interrupts it depends on the Envoy version, which could not be determined${caveat}`,
    );
  }
  const shown = extractEnvoyReleaseNumber(version);
  if (isEnvoyAtLeast(shown, ...FIRST_LOSSLESS_UDP_VERSION)) {
    return ok(`${summary}: Envoy ${shown} serves it through a handoff${limit}${caveat}`);
  }
  return fail(
    `${summary}: with Envoy ${shown} as the predecessor, clients get no responses from LIVE until the predecessor exits (parent_shutdown_time ${
      formatDuration(parentShutdownTimeMs)
    })${caveat}`,
    "upgrade to Envoy 1.40 (the handoff to it still has the gap), or serve UDP from an Envoy that is not hot restarted",
  );
}

function isUdpListener(listener: JsonObject): boolean {
  const address = asJsonObject(getProtoField(asJsonObject(getProtoField(listener, "address")), "socket_address"));
  return isProtoEnum(address?.protocol, "UDP", 1);
}

function isQuicListener(listener: JsonObject): boolean {
  return getProtoField(asJsonObject(getProtoField(listener, "udp_listener_config")), "quic_options") !== undefined;
}

function describeListener(listener: JsonObject): string {
  const name = getProtoField(listener, "name");
  const address = asJsonObject(getProtoField(asJsonObject(getProtoField(listener, "address")), "socket_address"));
  return typeof name === "string"
    ? name
    : `${getProtoField(address, "address")}:${getProtoField(address, "port_value")}`;
}

const DEFAULT_FETCH_TIMEOUT_MS = 15_000;

/**
 * Checks `initial_fetch_timeout`. If it expires, a successor becomes LIVE without clusters or routes and responds with
 * 404 and 503.
 */
function checkFetchTimeouts(bootstraps: readonly JsonObject[], liveTimeoutMs: number): CheckResult {
  const sources = bootstraps.flatMap((
    tree,
  ) => [...collectXdsConfigSources(getProtoField(tree, "dynamic_resources"), "dynamic_resources")]);
  if (sources.length === 0) return ok("the bootstrap uses no control plane");
  const withTimeout = sources.filter(({ timeoutMs }) => timeoutMs > 0);
  if (withTimeout.length === 0) {
    const waits =
      "an epoch becomes LIVE only after the control plane has sent its configuration, also at the first start";
    return ok(`${joinSourceNames(sources)}: ${waits}`);
  }
  const timeouts = [
    ...new Set(
      withTimeout.map(({ timeoutMs, isDefault }) => `${formatDuration(timeoutMs)}${isDefault ? " (default)" : ""}`),
    ),
  ];
  // The timeouts add up, because Envoy waits for clusters and then for listeners: two of 2 s make it LIVE after 4 s
  // (1.38.3 and 1.40.0).
  const totalMs = withTimeout.reduce((sum, { timeoutMs }) => sum + timeoutMs, 0);
  const summary = `initial_fetch_timeout of ${joinSourceNames(withTimeout)} is ${timeouts.join(" and ")}`;
  if (totalMs >= liveTimeoutMs) {
    return ok(
      `${summary}: live_timeout ${
        formatDuration(liveTimeoutMs)
      } expires first, so a successor never becomes LIVE without its configuration`,
    );
  }
  return warn(
    `${summary}: after ${formatDuration(totalMs)} a successor becomes LIVE without its configuration`,
    `set initial_fetch_timeout: 0s there; a slow control plane then fails the handoff (live_timeout ${
      formatDuration(liveTimeoutMs)
    }) instead of client requests`,
  );
}

interface ConfigSource {
  readonly name: string;
  readonly timeoutMs: number;
  readonly isDefault: boolean;
}

/**
 * Yields the config sources that use a control plane. File-based sources are skipped, because Envoy does not wait for
 * them.
 */
function* collectXdsConfigSources(value: unknown, name: string): Generator<ConfigSource> {
  const tree = asJsonObject(value);
  if (tree === undefined) return;
  const usesControlPlane = ["ads", "api_config_source", "self"].some((kind) => getProtoField(tree, kind) !== undefined);
  if (usesControlPlane) {
    const parsed = getProtoDurationMs(tree, "initial_fetch_timeout");
    yield { name, timeoutMs: parsed ?? DEFAULT_FETCH_TIMEOUT_MS, isDefault: parsed === undefined };
    return;
  }
  for (const [key, inner] of Object.entries(tree)) yield* collectXdsConfigSources(inner, key);
}

function joinSourceNames(sources: readonly ConfigSource[]): string {
  return [...new Set(sources.map(({ name }) => name))].join(", ");
}
