import { deepStrictEqual, match, strictEqual } from "node:assert/strict";
import { BinaryDigests } from "../../../lib/adapters/files/binary_digests.ts";
import { EnvoyChecks } from "../../../lib/adapters/preflight/checks.ts";
import { EnvoyPreflight } from "../../../lib/adapters/preflight/preflight.ts";
import { Snapshots } from "../../../lib/adapters/bootstrap/snapshots.ts";
import type { Plan } from "../../../lib/core/model/epoch.ts";
import { BinaryFinder } from "../../../lib/adapters/rollback/binary_finder.ts";
import { toContent } from "../../../lib/adapters/files/file_watch.ts";
import { observedInputs } from "../../../lib/core/desired/plans.ts";
import type { PreflightRequest } from "../../../lib/core/model/effect.ts";
import type { PreflightOutcome } from "../../../lib/runtime/service/ports.ts";
import { freeBaseId, hasSharedMemory, listHotRestartSockets } from "../../support/envoy/base_ids.ts";
import { type BootstrapOptions, writeBootstrap } from "../../support/envoy/bootstrap.ts";
import { ENVOY_VERSIONS, envoyPath, type EnvoyVersion } from "../../support/envoy/envoys.ts";
import { type TempDir, tempDir } from "../../support/tempdir.ts";

const never = new AbortController().signal;
/** Generous timeouts, because Envoy is slow on a CPU-starved test machine. */
const LONG_TIMEOUTS = { versionTimeoutMs: 60_000, validateTimeoutMs: 60_000 };
/** Hashes each Envoy only once. */
const sharedBinaries = new BinaryDigests();
const validBootstrap: BootstrapOptions = { adminPort: 9901, listenPort: 8080 };

/** Creates a preflight, and returns a function that runs it on the current content of the files. */
function createPreflight(
  dir: TempDir,
  paths: { readonly envoyPath: string; readonly envoyConfig: string },
  { baseId, userArgs }: { readonly baseId: number; readonly userArgs: readonly string[] },
) {
  const finder = new BinaryFinder({ digests: sharedBinaries, getEnvoyPath: () => paths.envoyPath });
  const snapshots = new Snapshots(dir.at("state"));
  const times = { drainTimeMs: 1000, parentShutdownTimeMs: 2000 };
  const preflight = new EnvoyPreflight({
    addedAdminPath: "/added.sock",
    getPaths: () => paths,
    getFlags: () => ({ ...times, baseId, concurrency: 1, userArgs }),
    finder,
    snapshots,
    checks: new EnvoyChecks(LONG_TIMEOUTS),
  });
  return async (request: Omit<PreflightRequest, "plan">) => {
    const bootstrap = toContent(await snapshots.readFile(paths.envoyConfig));
    const binary = toContent(await finder.inspect(paths.envoyPath));
    const plan = observedInputs({ bootstrap, binary }, { ...times, envoyArgs: userArgs });
    return await preflight.run({ ...request, plan }, never);
  };
}

/** Creates one preflight for a real Envoy and gives `act` a function that runs it on a modified bootstrap. */
async function withPreflight(
  version: EnvoyVersion,
  act: (run: (change: BootstrapOptions["change"]) => Promise<PreflightOutcome>, baseId: number) => Promise<void>,
): Promise<void> {
  await using dir = tempDir();
  const baseId = freeBaseId();
  const paths = { envoyPath: envoyPath(version), envoyConfig: dir.at("envoy.yaml") };
  const run = createPreflight(dir, paths, { baseId, userArgs: ["-l", "off"] });
  await act((change) => {
    writeBootstrap(paths.envoyConfig, { ...validBootstrap, change });
    return run({ depth: "full", hotRestartVersion: "11.104" });
  }, baseId);
}

function describeRefusal(outcome: PreflightOutcome): string {
  if (outcome.kind === "passed") throw new Error("expected the preflight to fail");
  return `${outcome.refusal.name}: ${outcome.refusal.detail}`;
}

/** Runs the preflight of a first start. Returns the refusal, or the plan and the text of its derived bootstrap. */
async function planFirstStart(
  version: EnvoyVersion,
  [name, text]: readonly [string, string],
  userArgs: readonly string[] = [],
): Promise<Partial<Plan> & { readonly derived?: string; readonly refused?: string }> {
  await using dir = tempDir();
  const paths = { envoyPath: envoyPath(version), envoyConfig: dir.write(name, text) };
  const outcome = await createPreflight(dir, paths, { baseId: 1, userArgs })({ depth: "first" });
  if (outcome.kind === "refused") return { refused: describeRefusal(outcome) };
  const { plan } = outcome;
  return { ...plan, derived: plan.derivedBootstrapPath && Deno.readTextFileSync(plan.derivedBootstrapPath) };
}

Deno.test("preflight: an admin address that Envoy rejects or epochd cannot bind is refused at a first start", async () => {
  const cases = {
    "{socket_address: {address: localhost, port_value: 1}}": /malformed IP address/,
    "{socket_address: {address: 127.0.0.1}}": /"port_specifier", reason: is required/,
    "{pipe: {path: '@a', mode: 384}}": /Cannot set mode for Abstract/,
    "{envoy_internal_address: {server_listener_name: a}}": /epochd cannot listen on admin\.address/,
  };
  for (const [address, reason] of Object.entries(cases)) {
    match((await planFirstStart("1.40.2", ["a.yaml", `admin: {address: ${address}}`])).refused ?? "passed", reason);
  }
});

Deno.test("preflight: an unparsed --config-yaml that keeps Envoy from printing the bootstrap is refused", async () => {
  const { refused } = await planFirstStart("1.40.2", ["a.yaml", "{}"], [
    "--config-yaml",
    "fatal_actions: [\n]\na: {\nb: 1\n}",
    "--allow-unknown-static-fields",
  ]);
  match(refused ?? "passed", /epochd cannot get its admin address from Envoy/);
});

for (const version of ENVOY_VERSIONS) {
  Deno.test(`preflight, Envoy ${version}: the sockets of a large text protobuf and its --config-yaml are found`, async () => {
    const text = `node { id: "${"x".repeat(300_000)}" }
      application_log_config { log_format { text_format: "%l" } }
      admin { address { socket_address { address: "::" port_value: 1 ipv4_compat: true } } }
      static_resources { listeners { address { pipe { path: "/run/é" } } traffic_direction: INBOUND filter_chains {} } }`;
    const userArgs = ["--config-yaml", "admin: {address: {socket_address: {port_value: 2}}}", "-l", "off"];
    const { refused, sockets, hasDynamicListeners, derived } = await planFirstStart(
      version,
      ["a.pb_text", text],
      userArgs,
    );
    deepStrictEqual([refused, hasDynamicListeners, derived], [undefined, undefined, undefined]);
    deepStrictEqual(sockets, {
      admin: { kind: "tcp", host: "::", port: 2, acceptsIpv4: true, options: [] },
      listeners: [{
        url: "unix:///run/é",
        isInbound: true,
        options: [],
        backlog: undefined,
        mode: undefined,
        fixed: {},
      }],
    });
  });

  Deno.test(`preflight, Envoy ${version}: the derived bootstrap lacks only admin.socket_options`, async () => {
    const options = "socket_options: [{level: 6, name: 1, int_value: 1}, {level: 1, name: 25, buf_value: bG8=}]";
    const text = `admin: {profile_path: p, address: {pipe: {path: a}}, ${options}}\nstats_flush_interval: 2s`;
    const { sockets, derived } = await planFirstStart(version, ["a.yaml", text], ["--config-yaml", "node: {id: b}"]);
    deepStrictEqual(sockets?.admin.options, [{ level: 6, name: 1, value: 1 }, { level: 1, name: 25, value: "bG8=" }]);
    strictEqual(
      derived?.replace(/\s+/g, " "),
      'node { id: "b" } stats_flush_interval { seconds: 2 } admin { profile_path: "p" address { pipe { path: "a" } } } ',
    );
  });

  Deno.test(`preflight, Envoy ${version}: a valid bootstrap passes, is cached by content and leaves no segment or socket`, () =>
    withPreflight(version, async (run, baseId) => {
      const first = await run(undefined);
      strictEqual(first.kind === "passed" && first.cached, false);
      const again = await run(undefined);
      strictEqual(again.kind === "passed" && again.cached, true);
      strictEqual(hasSharedMemory(baseId), false);
      deepStrictEqual(listHotRestartSockets(baseId), []);
    }));

  Deno.test(`preflight, Envoy ${version}: each refusal gives Envoy's reason in one line, even with logging off`, () =>
    withPreflight(version, async (run) => {
      match(describeRefusal(await run((it) => (it["foo"] = 1))), /^bootstrap_invalid: .*no such field: 'foo'/);
      match(
        describeRefusal(
          await run((it) => (it["static_resources"].listeners[0].address.socket_address.port_value = 99_999)),
        ),
        /^bootstrap_invalid: Proto .*65535 \(line \d+, static_resources\.listeners\[0\]\.address\.socket_address\.port_value\)$/,
      );
      const addMissingCertificate = (it: Record<string, unknown>) => {
        const certificate = {
          certificate_chain: { filename: "/nowhere/cert.pem" },
          private_key: { filename: "/nowhere/key.pem" },
        };
        // deno-lint-ignore no-explicit-any
        (it as any).static_resources.listeners[0].filter_chains[0].transport_socket = {
          name: "envoy.transport_sockets.tls",
          typed_config: {
            "@type": "type.googleapis.com/envoy.extensions.transport_sockets.tls.v3.DownstreamTlsContext",
            common_tls_context: { tls_certificates: [certificate] },
          },
        };
      };
      match(
        describeRefusal(await run(addMissingCertificate)),
        /^bootstrap_invalid: .*\/nowhere\/key\.pem \(see line \d+, \S+\.private_key\.filename\)$/,
      );
      match(
        describeRefusal(
          await run((
            it,
          ) => (it["dynamic_resources"] = { cds_config: { path_config_source: { path: "/nowhere/cds" } } })),
        ),
        /^bootstrap_invalid: .*'\/nowhere\/cds' does not exist \(see line \d+, \S+\)$/,
      );
    }));
}

Deno.test("preflight: all supported Envoy versions have the same hot restart version", async () => {
  const checks = new EnvoyChecks(LONG_TIMEOUTS);
  for (const version of ENVOY_VERSIONS) {
    const plan = { binary: version, binaryPath: envoyPath(version) };
    deepStrictEqual(await checks.readHotRestartVersion(plan, never), { kind: "printed", version: "11.104" });
  }
});

Deno.test("BinaryDigests: different Envoy versions have different digests, and a copy has the same digest", async () => {
  await using dir = tempDir();
  const digests = new BinaryDigests();
  try {
    const hashBinary = async (path: string) => {
      const inspection = await digests.checkExecutableAndGetDigest(path);
      return inspection.kind === "usable" ? inspection.digest : inspection.problem;
    };
    const known = new Set<string>();
    for (const version of ENVOY_VERSIONS) known.add(await hashBinary(envoyPath(version)));
    strictEqual(known.size, 3);
    const copy = dir.at("envoy");
    Deno.copyFileSync(envoyPath("1.39.3"), copy);
    strictEqual(await hashBinary(copy), await hashBinary(envoyPath("1.39.3")));
  } finally {
    digests.close();
  }
});
