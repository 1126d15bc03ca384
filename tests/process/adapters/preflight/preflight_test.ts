import { deepStrictEqual, match, strictEqual } from "node:assert/strict";
import { sha256 } from "../../../../lib/base/content.ts";
import { BinaryDigests } from "../../../../lib/adapters/files/binary_digests.ts";
import { BinaryFinder } from "../../../../lib/adapters/rollback/binary_finder.ts";
import { buildEpochFlags } from "../../../../lib/adapters/bootstrap/argv.ts";
import { EnvoyChecks } from "../../../../lib/adapters/preflight/checks.ts";
import { EnvoyPreflight, type EnvoyPreflightOptions } from "../../../../lib/adapters/preflight/preflight.ts";
import { Snapshots } from "../../../../lib/adapters/bootstrap/snapshots.ts";
import { refusal } from "../../../../lib/core/model/refusal.ts";
import { toContent } from "../../../../lib/adapters/files/file_watch.ts";
import { observedInputs } from "../../../../lib/core/desired/plans.ts";
import type { PreflightRequest } from "../../../../lib/core/model/effect.ts";
import { encodeFlags, type EnvoyFlags, toInputs } from "../../../../lib/core/model/inputs.ts";
import type { PreflightOutcome } from "../../../../lib/runtime/service/ports.ts";
import { type TempDir, tempDir } from "../../../support/tempdir.ts";
import { within } from "../../../support/until.ts";

const FIRST_START = { depth: "first" } as const;
const FULL_PREFLIGHT = { depth: "full", hotRestartVersion: "11.104" } as const;
const BOOTSTRAP = "admin: {address: {socket_address: {address: 127.0.0.1, port_value: 9901}}}\n";
/**
 * A fake Envoy shell script. It prints a hot restart version, and accepts any bootstrap that does not contain `bad`.
 */
const ENVOY = `[ "$1" = --hot-restart-version ] && echo 11.104 && exit
grep -q bad "$4" && echo "error initializing configuration 'x': it is bad" >&2 && exit 1
exit 0`;

class Fixture {
  readonly binaries = new BinaryDigests();
  readonly finder = new BinaryFinder({ digests: this.binaries, getEnvoyPath: () => this.dir.at("envoy") });
  readonly snapshots: Snapshots;
  readonly preflight: EnvoyPreflight;
  flags: EnvoyFlags = { drainTimeMs: 1000, parentShutdownTimeMs: 2000, envoyArgs: [] };

  constructor(readonly dir: TempDir, options: Partial<EnvoyPreflightOptions> = {}) {
    this.installEnvoy(ENVOY);
    dir.write("envoy.yaml", BOOTSTRAP);
    this.snapshots = new Snapshots(dir.at("state"));
    this.preflight = new EnvoyPreflight({
      getPaths: () => ({ envoyPath: dir.at("envoy"), envoyConfig: dir.at("envoy.yaml") }),
      getFlags: (plan) => buildEpochFlags(plan, { baseId: 7, concurrency: 1 }),
      addedAdminPath: "/state/admin.sock",
      finder: this.finder,
      snapshots: this.snapshots,
      checks: new EnvoyChecks({ versionTimeoutMs: 60_000 }),
      ...options,
    });
  }

  /** Runs a preflight, by default of the files as they are now. */
  async run(
    request: Partial<PreflightRequest> & Pick<PreflightRequest, "depth">,
    signal = new AbortController().signal,
  ): Promise<PreflightOutcome> {
    const bootstrap = toContent(await this.snapshots.readFile(this.dir.at("envoy.yaml")));
    const binary = toContent(await this.finder.inspect(this.dir.at("envoy")));
    return await this.preflight.run({ plan: observedInputs({ bootstrap, binary }, this.flags), ...request }, signal);
  }

  /** Replaces the fake Envoy with the shell script `text`, by rename, as a package manager would. */
  installEnvoy(text: string): void {
    const path = this.dir.write("envoy.new", `#!/bin/sh\necho "$1" >> ${this.dir.at("runs")}\n${text}\n`);
    Deno.chmodSync(path, 0o755);
    Deno.renameSync(path, this.dir.at("envoy"));
  }

  writeBootstrap(text: string): void {
    this.dir.write("envoy.yaml", text);
  }

  get runs(): string[] {
    try {
      return Deno.readTextFileSync(this.dir.at("runs")).trimEnd().split("\n");
    } catch {
      return [];
    }
  }
}

async function withFixture(
  act: (fixture: Fixture) => Promise<void>,
  options?: Partial<EnvoyPreflightOptions>,
): Promise<void> {
  await using dir = tempDir();
  const fixture = new Fixture(dir, options);
  try {
    await act(fixture);
  } finally {
    fixture.binaries.close();
  }
}

function expectPassed(outcome: PreflightOutcome) {
  if (outcome.kind === "refused") throw new Error(`${outcome.refusal.name}: ${outcome.refusal.detail}`);
  return outcome;
}

function expectRefused(outcome: PreflightOutcome) {
  if (outcome.kind === "passed") throw new Error("the preflight passed");
  return outcome;
}

Deno.test("a passed preflight returns a plan that runs from a snapshot of the bootstrap", () =>
  withFixture(async (fixture) => {
    const { dir } = fixture;
    const { plan, cached } = expectPassed(await fixture.run(FULL_PREFLIGHT));
    strictEqual(cached, false);
    deepStrictEqual(JSON.parse(JSON.stringify({ ...plan, binary: "" })), {
      bootstrap: sha256(BOOTSTRAP),
      binary: "",
      flags: encodeFlags(fixture.flags),
      drainTimeMs: 1000,
      parentShutdownTimeMs: 2000,
      referencedFiles: "",
      bootstrapPath: dir.at("state/bootstrap", `${sha256(BOOTSTRAP)}.yaml`),
      binaryPath: dir.at("envoy"),
      admin: { kind: "tcp", host: "127.0.0.1", port: 9901 },
      sockets: {
        admin: { kind: "tcp", host: "127.0.0.1", port: 9901, acceptsIpv4: false, options: [] },
        listeners: [],
      },
    });
    strictEqual(Deno.readTextFileSync(plan.bootstrapPath), BOOTSTRAP);
  }));

Deno.test("the preflight of a first start does not run Envoy", () =>
  withFixture(async (fixture) => {
    expectPassed(await fixture.run(FIRST_START));
    fixture.writeBootstrap(`${BOOTSTRAP}bad: true\n`);
    expectPassed(await fixture.run(FIRST_START));
    deepStrictEqual(fixture.runs, []);
  }));

Deno.test("a full preflight checks the hot restart version, then validates, and caches both results", () =>
  withFixture(async (fixture) => {
    expectPassed(await fixture.run(FULL_PREFLIGHT));
    deepStrictEqual(fixture.runs, ["--hot-restart-version", "--mode"]);
    strictEqual(expectPassed(await fixture.run(FULL_PREFLIGHT)).cached, true);
    strictEqual(fixture.runs.length, 2);
    fixture.writeBootstrap(`${BOOTSTRAP}# changed\n`);
    strictEqual(expectPassed(await fixture.run(FULL_PREFLIGHT)).cached, false);
    deepStrictEqual(fixture.runs.slice(2), ["--mode"]);
  }));

Deno.test("a plan that has been LIVE is not validated again unless a file that it references has changed", () =>
  withFixture(async (fixture) => {
    const key = fixture.dir.write("key.pem", "secret");
    fixture.writeBootstrap(`${BOOTSTRAP}named: {filename: ${key}}\n`);
    const { plan } = expectPassed(await fixture.run(FIRST_START));
    const proven = { ...FULL_PREFLIGHT, provenWith: plan.referencedFiles };
    const again = expectPassed(await fixture.run(proven));
    strictEqual(again.known, "live_before");
    deepStrictEqual(fixture.runs, []);
    Deno.removeSync(key);
    strictEqual(expectPassed(await fixture.run(proven)).cached, false);
    strictEqual(fixture.runs.length, 2);
  }));

Deno.test("an invalid bootstrap is refused with Envoy's reason, and is validated again the next time", () =>
  withFixture(async (fixture) => {
    fixture.writeBootstrap(`${BOOTSTRAP}bad: true\n`);
    for (let i = 0; i < 2; i++) {
      const outcome = expectRefused(await fixture.run(FULL_PREFLIGHT));
      deepStrictEqual(outcome.refusal, { name: "bootstrap_invalid", detail: "it is bad" });
    }
    deepStrictEqual(fixture.runs, ["--hot-restart-version", "--mode", "--mode"]);
  }));

Deno.test("a binary with another hot restart version is refused before validation", () =>
  withFixture(async (fixture) => {
    fixture.installEnvoy("echo 12.200");
    const outcome = expectRefused(await fixture.run(FULL_PREFLIGHT));
    strictEqual(outcome.refusal.name, "hot_restart_version_differs");
    match(outcome.refusal.detail, /prints hot restart version 12\.200, the serving epoch has 11\.104/);
    deepStrictEqual(fixture.runs, ["--hot-restart-version"]);
    fixture.installEnvoy("echo oops; exit 1");
    strictEqual(expectRefused(await fixture.run(FULL_PREFLIGHT)).refusal.name, "spawn_failed");
  }));

Deno.test("each kind of unusable bootstrap or binary has its own refusal", () =>
  withFixture(async (fixture) => {
    const { dir } = fixture;
    const name = async () => expectRefused(await fixture.run(FIRST_START)).refusal.name;
    fixture.writeBootstrap("");
    strictEqual(await name(), "bootstrap_invalid");
    fixture.writeBootstrap("admin: {bad");
    strictEqual(await name(), "bootstrap_invalid");
    Deno.removeSync(dir.at("envoy.yaml"));
    strictEqual(await name(), "bootstrap_missing");
    Deno.mkdirSync(dir.at("envoy.yaml"));
    strictEqual(await name(), "bootstrap_unreadable");
    Deno.removeSync(dir.at("envoy.yaml"));
    fixture.writeBootstrap(BOOTSTRAP);
    Deno.chmodSync(dir.at("envoy"), 0o644);
    strictEqual(await name(), "binary_not_executable");
    Deno.writeTextFileSync(dir.at("envoy"), "neither ELF nor script");
    Deno.chmodSync(dir.at("envoy"), 0o755);
    strictEqual(await name(), "binary_not_elf");
    Deno.removeSync(dir.at("envoy"));
    strictEqual(await name(), "binary_missing");
  }));

Deno.test("a bootstrap without an admin address gets one without an extra run of Envoy", () =>
  withFixture(async (fixture) => {
    const added = { kind: "unix", path: "/state/admin.sock" };
    for (const text of ["static_resources: {}\n", "admin: {}", `!ignore ${BOOTSTRAP}`]) {
      fixture.writeBootstrap(text);
      const { admin, sockets } = expectPassed(await fixture.run(FIRST_START)).plan;
      deepStrictEqual([admin, sockets?.admin], [added, { ...added, mode: 0o600, options: [] }], text);
    }
    deepStrictEqual(fixture.runs, []);
  }));

Deno.test("an unparsed bootstrap is printed once, and is refused if Envoy does not print it", () =>
  withFixture(async (fixture) => {
    fixture.writeBootstrap("a: [");
    const { refusal } = expectRefused(await fixture.run(FIRST_START));
    match(refusal.detail, /epochd cannot get its admin address/);
    const printed = fixture.dir.write(
      "printed",
      "error initializing configuration 'x': admin {\n  address {\n    pipe {\n      path: \"a\"\n    }\n  }\n}\n" +
        "fatal_actions {\n  config {\n  }\n}\n127: UNKNOWN_VARINT [REDACTED]\n: Proto constraint validation failed (x)",
    );
    fixture.installEnvoy(
      `case "$*" in *fatal_actions*) echo print >> ${fixture.dir.at("runs")}; cat ${printed} >&2; exit 1; esac`,
    );
    for (let i = 0; i < 2; i++) {
      const { plan } = expectPassed(await fixture.run(FIRST_START));
      deepStrictEqual(plan.admin, { kind: "unix", path: "a" });
    }
    strictEqual(fixture.runs.filter((run) => run === "print").length, 1);
  }));

Deno.test("Envoy's refusal of an unparsed bootstrap gets epochd's position if it has none", () =>
  withFixture(async (fixture) => {
    fixture.writeBootstrap("a: 1\nb: [bad");
    match(
      expectRefused(await fixture.run(FIRST_START)).refusal.detail,
      /envoy\.yaml: it is .*; epochd's own parser reports: not YAML: .* at line \d/,
    );
  }));

Deno.test("a failure to write the snapshot has its own refusal", () =>
  withFixture(async (fixture) => {
    fixture.dir.write("state", "a file in the way");
    const outcome = expectRefused(await fixture.run(FULL_PREFLIGHT));
    strictEqual(outcome.refusal.name, "snapshot_failed");
  }));

Deno.test("a base id that is in use is refused only in the preflight of a first start", async () => {
  let layout: string | undefined;
  await withFixture(async (fixture) => {
    expectPassed(await fixture.run(FULL_PREFLIGHT));
    const outcome = expectRefused(await fixture.run(FIRST_START));
    deepStrictEqual(outcome, { kind: "refused", refusal: { name: "base_id_held", detail: "held" } });
    strictEqual(layout, "11.104");
  }, {
    checkFirstStart: async (printedLayout) => {
      layout = await printedLayout();
      return refusal("base_id_held", "held");
    },
  });
});

Deno.test("aborting a preflight promptly kills the process that it started", () =>
  withFixture(async (fixture) => {
    fixture.installEnvoy("exec sleep 600");
    const outcome = await within(
      "the aborted preflight to finish",
      fixture.run(FULL_PREFLIGHT, AbortSignal.timeout(100)),
    );
    strictEqual(expectRefused(outcome).refusal.name, "stopping");
  }));

Deno.test("a changed --config-yaml is read even if the bootstrap is unchanged", () =>
  withFixture(async (fixture) => {
    const getAdminPort = async () => {
      const { admin } = expectPassed(await fixture.run(FIRST_START)).plan;
      return admin.kind === "tcp" ? admin.port : admin.path;
    };
    strictEqual(await getAdminPort(), 9901);
    const configYaml = "admin: {address: {socket_address: {address: 127.0.0.1, port_value: 9902}}}";
    fixture.flags = { ...fixture.flags, envoyArgs: ["--config-yaml", configYaml] };
    strictEqual(await getAdminPort(), 9902);
  }));

Deno.test("a plan is checked by its digests, whatever the bootstrap's file has by then", () =>
  withFixture(async (fixture) => {
    const good = expectPassed(await fixture.run(FIRST_START)).plan;
    fixture.writeBootstrap(`${BOOTSTRAP}bad: true\n`);
    deepStrictEqual(expectPassed(await fixture.run({ ...FULL_PREFLIGHT, plan: toInputs(good) })).plan, good);
  }));

Deno.test("content that is gone is replaced by its file, unless the request is for exactly that content", () =>
  withFixture(async (fixture) => {
    const files = toInputs(expectPassed(await fixture.run(FIRST_START)).plan);
    for (const name of ["bootstrap", "binary"]) {
      const request = { ...FULL_PREFLIGHT, plan: { ...files, [name]: sha256("gone") } };
      const { refusal } = expectRefused(await fixture.run({ ...request, isExact: true }));
      const { plan, unavailable } = expectPassed(await fixture.run(request));
      deepStrictEqual([refusal.name, toInputs(plan), unavailable], [`${name}_missing`, files, refusal.detail]);
    }
  }));

Deno.test("an xDS file that was invalid at the first start is excused until it changes, also with other flags", () =>
  withFixture(async (fixture) => {
    const lds = fixture.dir.write("lds.yaml", "resources: [bad");
    fixture.writeBootstrap(`${BOOTSTRAP}dynamic_resources: {lds_config: {path_config_source: {path: ${lds}}}}\n`);
    strictEqual(expectRefused(await fixture.run(FULL_PREFLIGHT)).refusal.name, "resource_invalid");
    expectPassed(await fixture.run(FIRST_START));
    fixture.flags = { ...fixture.flags, drainTimeMs: 1500 };
    match(String(expectPassed(await fixture.run(FULL_PREFLIGHT)).filesUnchecked), /^invalid since the first epoch/);
    fixture.dir.write("lds.yaml", "resources: [[bad");
    strictEqual(expectRefused(await fixture.run(FULL_PREFLIGHT)).refusal.name, "resource_invalid");
  }));
