/**
 * Envoy binaries that preflight must refuse.
 *
 * @module
 */

import assert from "node:assert/strict";
import { envoyPath } from "../../../support/envoy/envoys.ts";
import { fakeEnvoy } from "../../../support/fake_envoy/fake_envoy.ts";
import { tempDir } from "../../../support/tempdir.ts";
import { until } from "../../../support/until.ts";
import { assertStreamCompletes } from "../../fixture.ts";
import type { ScenarioFixture } from "../support/fixture.ts";
import type { Scenario } from "../support/scenario.ts";
import type { ScenarioContext } from "../support/context.ts";

const WATCH = ["--watch-binary"];

/** Starts epochd with a copy of Envoy 1.39.3, and returns the copy's path so that the scenario can replace it. */
async function startWithEnvoyCopy(
  context: ScenarioContext,
  extraArguments: readonly string[] = WATCH,
): Promise<{ fixture: ScenarioFixture; path: string }> {
  const directory = context.use(tempDir());
  const path = directory.at("envoy");
  replaceAtomically(path, (draft) => Deno.copyFileSync(envoyPath("1.39.3"), draft));
  return { fixture: await context.startServing({ envoyPath: path, directory, extraArguments }), path };
}

/** Replaces a file atomically: `make` writes a temporary file, which is then renamed onto `path`. */
function replaceAtomically(path: string, make: (draft: string) => void): void {
  make(`${path}.new`);
  Deno.renameSync(`${path}.new`, path);
}

function replaceWithText(path: string, text: string, mode = 0o755): void {
  replaceAtomically(path, (draft) => {
    Deno.writeTextFileSync(draft, text);
    Deno.chmodSync(draft, mode);
  });
}

/** Returns the real Envoy binary with its ELF header patched to another CPU architecture. */
function buildWrongArchitectureBinary(): Uint8Array {
  const bytes = Deno.readFileSync(envoyPath());
  // e_machine 183: aarch64.
  bytes.set([183, 0], 18);
  return bytes;
}

interface InvalidBinaryCase {
  readonly description: string;
  readonly install: (path: string, fixture: ScenarioFixture) => void;
  readonly refusal: string;
  readonly detailPattern: RegExp;
  /** Set if the file watch treats this state as temporary and starts no handoff, so the scenario must request one. */
  readonly needsManualRestart?: true;
}

const INVALID_BINARIES: readonly InvalidBinaryCase[] = [
  {
    description: "that is missing",
    install: (path) => Deno.removeSync(path),
    refusal: "binary_missing",
    detailPattern: /no such file/,
    needsManualRestart: true,
  },
  {
    description: "that is not executable",
    install: (path) => Deno.chmodSync(path, 0o644),
    refusal: "binary_not_executable",
    detailPattern: /not executable \(mode 0644\)/,
    needsManualRestart: true,
  },
  {
    description: "that is a directory",
    install: (path) => {
      Deno.removeSync(path);
      Deno.mkdirSync(path);
    },
    refusal: "binary_not_executable",
    detailPattern: /is a directory/,
    needsManualRestart: true,
  },
  {
    description: "that is empty",
    install: (path) => replaceWithText(path, ""),
    refusal: "binary_not_executable",
    detailPattern: /empty/,
    needsManualRestart: true,
  },
  {
    description: "that is truncated",
    install: (path) =>
      replaceAtomically(path, (draft) => {
        Deno.copyFileSync(envoyPath(), draft);
        Deno.truncateSync(draft, 50_000_000);
      }),
    refusal: "binary_not_executable",
    detailPattern: /truncated/,
    needsManualRestart: true,
  },
  {
    description: "for another architecture",
    install: (path) =>
      replaceAtomically(path, (draft) => {
        Deno.writeFileSync(draft, buildWrongArchitectureBinary(), { mode: 0o755 });
      }),
    refusal: "binary_wrong_architecture",
    detailPattern: /built for aarch64/,
  },
  {
    description: "that is a text file",
    install: (path) => replaceWithText(path, "no program\n"),
    refusal: "binary_not_elf",
    detailPattern: /not an ELF executable/,
  },
  {
    description: "that is an unrelated script",
    install: (path) => replaceWithText(path, "#!/bin/sh\necho usage: not Envoy >&2\nexit 64\n"),
    refusal: "spawn_failed",
    detailPattern: /exited with code 64 and printed usage: not Envoy/,
  },
  {
    description: "whose interpreter is missing",
    install: (path) => replaceWithText(path, "#!/no/such/interpreter\n"),
    refusal: "spawn_failed",
    detailPattern: /interpreter/,
  },
  {
    description: "that exits without output",
    install: (path) => replaceWithText(path, "#!/bin/sh\nexit 0\n"),
    refusal: "spawn_failed",
    detailPattern: /printed nothing/,
  },
  {
    description: "that is killed during preflight (as by the OOM killer)",
    install: (path) => replaceWithText(path, "#!/bin/sh\nkill -9 $$\n"),
    refusal: "spawn_failed",
    detailPattern: /exited with code 137/,
  },
  {
    description: "with another hot restart version",
    install: (path, fixture) => {
      const { path: fake } = fakeEnvoy(fixture.directory.path, { hotRestartVersion: "12.104" }, "fake");
      replaceWithText(path, `#!/bin/sh\nexec '${fake}' "$@"\n`);
    },
    refusal: "hot_restart_version_differs",
    detailPattern: /12\.104.*11\.104/,
  },
  {
    description: "that hangs during preflight",
    install: (path) => replaceWithText(path, "#!/bin/sh\nexec sleep 600\n"),
    refusal: "binary_hangs",
    detailPattern: /did not exit within 5000 ms/,
  },
];

const refusals: readonly Scenario[] = INVALID_BINARIES.map((
  { description, install: installInvalid, refusal, detailPattern, needsManualRestart },
) => ({
  name: `a binary ${description} is refused as ${refusal}, and the next valid one is applied`,
  async run(context) {
    const { fixture, path } = await startWithEnvoyCopy(context);
    const since = fixture.getLogPosition();
    installInvalid(path, fixture);
    if (needsManualRestart === true) {
      await fixture.waitForEvent("content_unusable", undefined, since);
      const { code, stderr } = await fixture.epochd.command("restart", "--wait");
      assert.equal(code, 1);
      assert.match(stderr, detailPattern);
    }
    const failed = await fixture.waitForEvent("handoff_failed", undefined, since);
    assert.equal(failed.refusal, refusal);
    assert.match(String(failed.detail), detailPattern);
    await fixture.assertHealthy(0);
    assert.equal(fixture.countEvents("epoch_spawned"), 1);
    const good = fixture.getLogPosition();
    await Deno.remove(path).catch(() => {});
    replaceAtomically(path, (draft) => Deno.copyFileSync(envoyPath("1.40.2"), draft));
    const live = await fixture.waitForEvent("epoch_live", undefined, good);
    assert.match(String(live.version), /1\.40\.2/);
    await fixture.assertHealthy(1);
    return "refused in preflight; epoch 0 served until the valid binary became epoch 1";
  },
}));

export const scenarios: readonly Scenario[] = [...refusals, {
  name: "a binary that is replaced again during a handoff is applied by the next handoff",
  async run(context) {
    const { fixture, path } = await startWithEnvoyCopy(context);
    const since = fixture.getLogPosition();
    const replaced = fixture.waitForEvent("preflight_passed", undefined, since).then(() => {
      replaceAtomically(path, (draft) => Deno.copyFileSync(envoyPath("1.38.3"), draft));
    });
    replaceAtomically(path, (draft) => Deno.copyFileSync(envoyPath("1.40.2"), draft));
    await replaced;
    await fixture.waitForEvent("epoch_live", ({ version }) => /1\.38\.3/.test(String(version)), since);
    const { epochs } = await until("only the last binary is running", async () => {
      const reported = await fixture.fetchStatus();
      return reported.phase === "serving" && reported.epochs.length === 1 && reported;
    });
    assert.equal(epochs[0]?.version, "1.38.3");
    await fixture.assertHealthy(epochs[0]?.epoch ?? 0);
    return `epoch ${epochs[0]?.epoch} runs the last installed binary`;
  },
}, {
  name: "while an unwatched binary is corrupt, every handoff is refused until it is replaced",
  async run(context) {
    const { fixture, path } = await startWithEnvoyCopy(context, []);
    replaceWithText(path, "no program\n");
    const since = fixture.getLogPosition();
    assert.equal((await fixture.sighupAndWait("handoff_failed")).refusal, "binary_not_elf");
    fixture.writeBootstrap({ generation: "waits" });
    const failed = await fixture.waitForEvent("handoff_failed", ({ handoff }) => handoff === 2, since);
    assert.equal(failed.refusal, "binary_not_elf");
    await fixture.assertHealthy(0);
    replaceAtomically(path, (draft) => Deno.copyFileSync(envoyPath("1.40.2"), draft));
    const live = await fixture.sighupAndWait();
    await fixture.waitForEvent("handoff_done", ({ handoff }) => handoff === live.handoff, since);
    await until("the changed bootstrap is served", () => fixture.traffic.snapshot().generations.includes("waits"));
    await fixture.assertHealthy(1);
    return "both handoffs refused; epoch 0 kept serving";
  },
}, {
  name: "a crashed epoch restarts from the copy in binary_dir if the binary on disk is corrupt",
  crashes: 1,
  async run(context) {
    const { fixture, path } = await startWithEnvoyCopy(context, ["--binary-dir", context.use(tempDir()).at("slots")]);
    const held = await fixture.holdStreamAndHandOver();
    replaceWithText(path, "no program\n");
    const since = await fixture.crashEpoch(1);
    const { version } = await fixture.waitForEvent("epoch_live", undefined, since);
    assert.match(String(version), /1\.39\.3/);
    await assertStreamCompletes(held);
    await fixture.assertHealthy(1);
    return "epoch 1 restarted from the stored copy";
  },
}];
