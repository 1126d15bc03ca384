import { deepStrictEqual, match, notStrictEqual, strictEqual } from "node:assert/strict";
import { sha256 } from "../../../../lib/base/content.ts";
import { BinaryDigests } from "../../../../lib/adapters/files/binary_digests.ts";
import { BinaryFinder } from "../../../../lib/adapters/rollback/binary_finder.ts";
import { OpenBinaries } from "../../../../lib/adapters/processes/open_binaries.ts";
import type { EpochFlags } from "../../../../lib/adapters/bootstrap/argv.ts";
import { EnvoyChecks } from "../../../../lib/adapters/preflight/checks.ts";
import { EnvoyPreflight, type EnvoyPreflightOptions } from "../../../../lib/adapters/preflight/preflight.ts";
import { Snapshots } from "../../../../lib/adapters/bootstrap/snapshots.ts";
import { refusal } from "../../../../lib/core/model/refusal.ts";
import type { PreflightOutcome, PreflightRequest } from "../../../../lib/runtime/service/ports.ts";
import { type TempDir, tempDir } from "../../../support/tempdir.ts";
import { within } from "../../../support/until.ts";

const neverAborted = new AbortController().signal;
const FIRST_START: PreflightRequest = { depth: "first", provenKeys: [], joining: false };
const FULL_PREFLIGHT: PreflightRequest = { depth: "full", provenKeys: [], joining: false, hotRestartVersion: "11.104" };
const BOOTSTRAP = "admin: {address: {socket_address: {address: 127.0.0.1, port_value: 9901}}}\n";
/**
 * A fake Envoy shell script. It prints a hot restart version, and accepts any bootstrap that does not contain `bad`.
 */
const ENVOY = `[ "$1" = --hot-restart-version ] && echo 11.104 && exit
grep -q bad "$4" && echo "error initializing configuration 'x': it is bad" >&2 && exit 1
exit 0`;

class Fixture {
  readonly binaries = new BinaryDigests();
  readonly open = new OpenBinaries(() => true);
  readonly finder = new BinaryFinder({
    binaries: this.binaries,
    store: undefined,
    findKept: (digest) => this.open.findExecutablePath(digest),
  });
  readonly preflight: EnvoyPreflight;
  readonly options: EnvoyPreflightOptions;
  flags: EpochFlags = { baseId: 7, concurrency: 1, drainTimeMs: 1000, parentShutdownTimeMs: 2000, userArgs: [] };

  constructor(readonly dir: TempDir, options: Partial<EnvoyPreflightOptions> = {}) {
    this.installEnvoy(ENVOY);
    dir.write("envoy.yaml", BOOTSTRAP);
    this.options = {
      envoyPath: dir.at("envoy"),
      bootstrapPath: dir.at("envoy.yaml"),
      flags: () => this.flags,
      addedAdminPath: "/state/admin.sock",
      binaries: this.binaries,
      snapshots: new Snapshots(dir.at("state")),
      checks: new EnvoyChecks({ versionTimeoutMs: 60_000 }),
      findExecutable: (binary) => this.finder.findExecutable(binary),
      ...options,
    };
    this.preflight = new EnvoyPreflight(this.options);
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
  withFixture(async ({ dir, preflight }) => {
    const { plan, cached } = expectPassed(await preflight.run(FULL_PREFLIGHT, neverAborted));
    strictEqual(cached, false);
    deepStrictEqual({ ...plan, key: "", binaryDigest: "" }, {
      proof: undefined,
      adminLayer: undefined,
      inputs: `${plan.key} `,
      key: "",
      bootstrapDigest: sha256(BOOTSTRAP),
      binaryDigest: "",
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
    expectPassed(await fixture.preflight.run(FIRST_START, neverAborted));
    fixture.writeBootstrap(`${BOOTSTRAP}bad: true\n`);
    expectPassed(await fixture.preflight.run(FIRST_START, neverAborted));
    deepStrictEqual(fixture.runs, []);
  }));

Deno.test("a full preflight checks the hot restart version, then validates, and caches both results", () =>
  withFixture(async (fixture) => {
    expectPassed(await fixture.preflight.run(FULL_PREFLIGHT, neverAborted));
    deepStrictEqual(fixture.runs, ["--hot-restart-version", "--mode"]);
    strictEqual(expectPassed(await fixture.preflight.run(FULL_PREFLIGHT, neverAborted)).cached, true);
    strictEqual(fixture.runs.length, 2);
    fixture.writeBootstrap(`${BOOTSTRAP}# changed\n`);
    strictEqual(expectPassed(await fixture.preflight.run(FULL_PREFLIGHT, neverAborted)).cached, false);
    deepStrictEqual(fixture.runs.slice(2), ["--mode"]);
  }));

Deno.test("the plan key changes exactly when the bootstrap, binary or flags change", () =>
  withFixture(async (fixture) => {
    const key = async () => expectPassed(await fixture.preflight.run(FIRST_START, neverAborted)).plan.key;
    const before = await key();
    strictEqual(await key(), before);
    fixture.writeBootstrap(`${BOOTSTRAP}# changed\n`);
    notStrictEqual(await key(), before);
    fixture.writeBootstrap(BOOTSTRAP);
    strictEqual(await key(), before);
    fixture.installEnvoy(`${ENVOY} # other`);
    notStrictEqual(await key(), before);
    fixture.installEnvoy(ENVOY);
    strictEqual(await key(), before);
    fixture.flags = { ...fixture.flags, concurrency: 2 };
    notStrictEqual(await key(), before);
  }));

Deno.test("a plan that has been LIVE is not validated again unless a file that it references has changed", () =>
  withFixture(async (fixture) => {
    const key = fixture.dir.write("key.pem", "secret");
    fixture.writeBootstrap(`${BOOTSTRAP}named: {filename: ${key}}\n`);
    const { plan } = expectPassed(await fixture.preflight.run(FIRST_START, neverAborted));
    const proven = { ...FULL_PREFLIGHT, provenKeys: ["x", plan.key] };
    const again = expectPassed(await fixture.preflight.run(proven, neverAborted));
    strictEqual(again.known, "live_before");
    deepStrictEqual(fixture.runs, []);
    Deno.removeSync(key);
    strictEqual(expectPassed(await fixture.preflight.run(proven, neverAborted)).cached, false);
    // A settings change creates a new preflight instance, which has no record of the referenced files.
    strictEqual(
      expectPassed(await new EnvoyPreflight(fixture.options).run(proven, neverAborted)).known,
      "checked_before",
    );
    strictEqual(fixture.runs.length, 2);
  }));

Deno.test("an invalid bootstrap is refused with Envoy's reason and the checked digests, and the result is cached", () =>
  withFixture(async (fixture) => {
    const good = expectPassed(await fixture.preflight.run(FIRST_START, neverAborted)).plan;
    fixture.writeBootstrap(`${BOOTSTRAP}bad: true\n`);
    for (let i = 0; i < 2; i++) {
      const outcome = expectRefused(await fixture.preflight.run(FULL_PREFLIGHT, neverAborted));
      deepStrictEqual(outcome.refusal, { name: "bootstrap_invalid", detail: "it is bad" });
      deepStrictEqual(outcome.checkedDigests, {
        bootstrapDigest: sha256(`${BOOTSTRAP}bad: true\n`),
        binaryDigest: good.binaryDigest,
      });
    }
    deepStrictEqual(fixture.runs, ["--hot-restart-version", "--mode"]);
    fixture.writeBootstrap(BOOTSTRAP);
    strictEqual(expectPassed(await fixture.preflight.run(FULL_PREFLIGHT, neverAborted)).plan.key, good.key);
  }));

Deno.test("a binary with another hot restart version is refused before validation", () =>
  withFixture(async (fixture) => {
    fixture.installEnvoy("echo 12.200");
    const outcome = expectRefused(await fixture.preflight.run(FULL_PREFLIGHT, neverAborted));
    strictEqual(outcome.refusal.name, "hot_restart_version_differs");
    match(outcome.refusal.detail, /prints hot restart version 12\.200, the serving epoch has 11\.104/);
    strictEqual(outcome.checkedDigests?.bootstrapDigest, sha256(BOOTSTRAP));
    deepStrictEqual(fixture.runs, ["--hot-restart-version"]);
    fixture.installEnvoy("echo oops; exit 1");
    strictEqual(expectRefused(await fixture.preflight.run(FULL_PREFLIGHT, neverAborted)).refusal.name, "spawn_failed");
  }));

Deno.test("each kind of unusable bootstrap or binary has its own refusal", () =>
  withFixture(async (fixture) => {
    const { dir, preflight } = fixture;
    const name = async () => {
      const outcome = expectRefused(await preflight.run(FIRST_START, neverAborted));
      return `${outcome.refusal.name}${outcome.checkedDigests === undefined ? "" : " (with digests)"}`;
    };
    fixture.writeBootstrap("");
    strictEqual(await name(), "bootstrap_invalid");
    fixture.writeBootstrap("admin: {bad");
    strictEqual(await name(), "bootstrap_invalid (with digests)");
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
    strictEqual(await name(), "binary_not_elf (with digests)");
    Deno.removeSync(dir.at("envoy"));
    strictEqual(await name(), "binary_missing");
  }));

Deno.test("a bootstrap without an admin address gets one without an extra run of Envoy", () =>
  withFixture(async (fixture) => {
    const added = { kind: "unix", path: "/state/admin.sock" };
    for (const text of ["static_resources: {}\n", "admin: {}", `!ignore ${BOOTSTRAP}`]) {
      fixture.writeBootstrap(text);
      const { admin, sockets } = expectPassed(await fixture.preflight.run(FIRST_START, neverAborted)).plan;
      deepStrictEqual([admin, sockets?.admin], [added, { ...added, mode: 0o600, options: [] }], text);
    }
    deepStrictEqual(fixture.runs, []);
  }));

Deno.test("an unparsed bootstrap is printed once, and is refused if Envoy does not print it", () =>
  withFixture(async (fixture) => {
    fixture.writeBootstrap("a: [");
    const { refusal } = expectRefused(await fixture.preflight.run(FIRST_START, neverAborted));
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
      const { plan } = expectPassed(await fixture.preflight.run(FIRST_START, neverAborted));
      deepStrictEqual(plan.admin, { kind: "unix", path: "a" });
    }
    strictEqual(fixture.runs.filter((run) => run === "print").length, 1);
  }));

Deno.test("Envoy's refusal of an unparsed bootstrap gets epochd's position if it has none", () =>
  withFixture(async (fixture) => {
    fixture.writeBootstrap("a: 1\nb: [bad");
    match(
      expectRefused(await fixture.preflight.run(FIRST_START, neverAborted)).refusal.detail,
      /envoy\.yaml: it is .*; epochd's own parser reports: not YAML: .* at line \d/,
    );
  }));

Deno.test("a failure to write the snapshot is not blamed on the bootstrap's content", () =>
  withFixture(async (fixture) => {
    fixture.dir.write("state", "a file in the way");
    const outcome = expectRefused(await fixture.preflight.run(FULL_PREFLIGHT, neverAborted));
    strictEqual(outcome.refusal.name, "snapshot_failed");
    strictEqual(outcome.checkedDigests, undefined);
  }));

Deno.test("a base id that is in use is refused only in the preflight of a first start", async () => {
  let layout: string | undefined;
  await withFixture(async (fixture) => {
    expectPassed(await fixture.preflight.run(FULL_PREFLIGHT, neverAborted));
    const outcome = expectRefused(await fixture.preflight.run(FIRST_START, neverAborted));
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
      fixture.preflight.run(FULL_PREFLIGHT, AbortSignal.timeout(100)),
    );
    strictEqual(expectRefused(outcome).refusal.name, "stopping");
    strictEqual(expectRefused(outcome).checkedDigests, undefined);
  }));

Deno.test("pruning removes the snapshots of bootstraps that are no longer needed", () =>
  withFixture(async (fixture) => {
    const digests: string[] = [];
    for (let i = 0; i < 4; i++) {
      fixture.writeBootstrap(`${BOOTSTRAP}# ${i}\n`);
      digests.push(expectPassed(await fixture.preflight.run(FIRST_START, neverAborted)).plan.bootstrapDigest);
    }
    await fixture.preflight.prune([digests[0] ?? ""]);
    const left = [...Deno.readDirSync(fixture.dir.at("state/bootstrap"))].map(({ name }) => name.slice(0, 64));
    strictEqual(left.includes(digests[0] ?? ""), true);
    strictEqual(left.includes(digests[1] ?? ""), false);
  }));

Deno.test("a changed --config-yaml is read even if the bootstrap is unchanged", () =>
  withFixture(async (fixture) => {
    const getAdminPort = async () => {
      const { admin } = expectPassed(await fixture.preflight.run(FIRST_START, neverAborted)).plan;
      return admin.kind === "tcp" ? admin.port : admin.path;
    };
    strictEqual(await getAdminPort(), 9901);
    const configYaml = "admin: {address: {socket_address: {address: 127.0.0.1, port_value: 9902}}}";
    fixture.flags = { ...fixture.flags, userArgs: ["--config-yaml", configYaml] };
    strictEqual(await getAdminPort(), 9902);
  }));

Deno.test("a substitute binary is checked in place of the rolled-back file, but not of a newer one", async () => {
  await using dir = tempDir();
  const fixture = new Fixture(dir);
  const run = (request: PreflightRequest) => fixture.preflight.run(request, neverAborted);
  const good = expectPassed(await run(FIRST_START)).plan;
  const binary = { digest: good.binaryDigest, path: good.binaryPath };
  fixture.open.keepOpen(binary.digest, binary.path, Deno.pid);
  fixture.installEnvoy("exit 9");
  const insteadOf = { binary: expectPassed(await run(FIRST_START)).plan.binaryDigest };
  deepStrictEqual(expectPassed(await run({ ...FULL_PREFLIGHT, binary, insteadOf })).plan, good);
  fixture.installEnvoy(`${ENVOY} # fixed`);
  notStrictEqual(expectPassed(await run({ ...FULL_PREFLIGHT, binary, insteadOf })).plan.binaryDigest, binary.digest);
  Deno.removeSync(binary.path);
  deepStrictEqual(expectPassed(await run({ ...FULL_PREFLIGHT, binary })).plan, good);
  const hash = fixture.binaries.getSha256IfHashed(binary.digest);
  deepStrictEqual(await fixture.finder.findBySha256(hash, binary.path), binary);
  fixture.open.closeAllExcept([]);
  strictEqual(await fixture.finder.findBySha256(hash, binary.path), undefined);
});

Deno.test("an unavailable substitute is refused, except at a first start, which reports it", async () => {
  await using dir = tempDir();
  const reported: string[] = [];
  const { preflight } = new Fixture(dir, { onSubstituteUnavailable: (path) => reported.push(path) });
  const cases = [
    [{ snapshot: `${sha256("gone")}.yaml` }, "bootstrap_missing"],
    [{ binary: { digest: "gone", path: dir.at("envoy") } }, "binary_missing"],
  ] as const;
  for (const [substitutes, name] of cases) {
    const outcome = await preflight.run({ ...FULL_PREFLIGHT, ...substitutes }, neverAborted);
    strictEqual(outcome.kind === "refused" && outcome.refusal.name, name);
    expectPassed(await preflight.run({ ...FIRST_START, ...substitutes }, neverAborted));
  }
  deepStrictEqual(reported, [dir.at("envoy.yaml"), dir.at("envoy")]);
});

Deno.test("a substitute from the binary store must pass the store's verification", async () => {
  await using dir = tempDir();
  const problem = refusal("signature_invalid", "the key was removed");
  const store = { getStoredDigest: () => "digest", verify: () => Promise.resolve(problem) };
  const finder = new BinaryFinder({ binaries: new BinaryDigests(), store, findKept: () => dir.at("envoy") });
  const { preflight } = new Fixture(dir, { findExecutable: (binary) => finder.findExecutable(binary) });
  const outcome = await preflight.run({ ...FULL_PREFLIGHT, binary: { digest: "d", path: "/store/d" } }, neverAborted);
  deepStrictEqual(outcome, { kind: "refused", refusal: problem });
});
