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
import type { Scene } from "../support/scene.ts";
import type { Scenario } from "../support/scenario.ts";
import type { Stage } from "../support/stage.ts";

const WATCH = ["--watch-binary"];

/** Starts epochd with a copy of Envoy 1.39.3, and returns the copy's path so that the scenario can replace it. */
async function serveCopy(
  stage: Stage,
  extraArguments: readonly string[] = WATCH,
): Promise<{ scene: Scene; path: string }> {
  const directory = stage.use(tempDir());
  const path = directory.at("envoy");
  place(path, (draft) => Deno.copyFileSync(envoyPath("1.39.3"), draft));
  return { scene: await stage.serve({ envoyPath: path, directory, extraArguments }), path };
}

/** Replaces a file atomically: `make` writes a temporary file, which is then renamed onto `path`. */
function place(path: string, make: (draft: string) => void): void {
  make(`${path}.new`);
  Deno.renameSync(`${path}.new`, path);
}

function placeText(path: string, text: string, mode = 0o755): void {
  place(path, (draft) => {
    Deno.writeTextFileSync(draft, text);
    Deno.chmodSync(draft, mode);
  });
}

/** Returns the real Envoy binary with its ELF header patched to another CPU architecture. */
function foreignBinary(): Uint8Array {
  const bytes = Deno.readFileSync(envoyPath());
  // e_machine 183: aarch64.
  bytes.set([183, 0], 18);
  return bytes;
}

interface Bad {
  readonly what: string;
  readonly place: (path: string, scene: Scene) => void;
  readonly refusal: string;
  readonly says: RegExp;
  /** Set if the file watch treats this state as temporary and starts no handoff, so the scenario must request one. */
  readonly asked?: true;
}

const BAD: readonly Bad[] = [
  {
    what: "that is missing",
    place: (path) => Deno.removeSync(path),
    refusal: "binary_missing",
    says: /no such file/,
    asked: true,
  },
  {
    what: "that is not executable",
    place: (path) => Deno.chmodSync(path, 0o644),
    refusal: "binary_not_executable",
    says: /not executable \(mode 0644\)/,
    asked: true,
  },
  {
    what: "that is a directory",
    place: (path) => {
      Deno.removeSync(path);
      Deno.mkdirSync(path);
    },
    refusal: "binary_not_executable",
    says: /is a directory/,
    asked: true,
  },
  {
    what: "that is empty",
    place: (path) => placeText(path, ""),
    refusal: "binary_not_executable",
    says: /empty/,
    asked: true,
  },
  {
    what: "that is truncated",
    place: (path) =>
      place(path, (draft) => {
        Deno.copyFileSync(envoyPath(), draft);
        Deno.truncateSync(draft, 50_000_000);
      }),
    refusal: "binary_not_executable",
    says: /cut short/,
    asked: true,
  },
  {
    what: "for another architecture",
    place: (path) =>
      place(path, (draft) => {
        Deno.writeFileSync(draft, foreignBinary(), { mode: 0o755 });
      }),
    refusal: "binary_wrong_architecture",
    says: /built for aarch64/,
  },
  {
    what: "that is a text file",
    place: (path) => placeText(path, "no program\n"),
    refusal: "binary_not_elf",
    says: /not an ELF executable/,
  },
  {
    what: "that is an unrelated script",
    place: (path) => placeText(path, "#!/bin/sh\necho usage: not Envoy >&2\nexit 64\n"),
    refusal: "spawn_failed",
    says: /ended with 64 and said usage: not Envoy/,
  },
  {
    what: "whose interpreter is missing",
    place: (path) => placeText(path, "#!/no/such/interpreter\n"),
    refusal: "spawn_failed",
    says: /interpreter/,
  },
  {
    what: "that exits without output",
    place: (path) => placeText(path, "#!/bin/sh\nexit 0\n"),
    refusal: "spawn_failed",
    says: /said nothing/,
  },
  {
    what: "that is killed during preflight (as by the OOM killer)",
    place: (path) => placeText(path, "#!/bin/sh\nkill -9 $$\n"),
    refusal: "spawn_failed",
    says: /ended with 137/,
  },
  {
    what: "with another hot restart version",
    place: (path, scene) => {
      const { path: fake } = fakeEnvoy(scene.directory.path, { hotRestartVersion: "12.104" }, "fake");
      placeText(path, `#!/bin/sh\nexec '${fake}' "$@"\n`);
    },
    refusal: "hot_restart_version_differs",
    says: /12\.104.*11\.104/,
  },
  {
    what: "that hangs during preflight",
    place: (path) => placeText(path, "#!/bin/sh\nexec sleep 600\n"),
    refusal: "binary_hangs",
    says: /did not end within 5000 ms/,
  },
];

const refusals: readonly Scenario[] = BAD.map(({ what, place: placeBad, refusal, says, asked }) => ({
  name: `a binary ${what} is refused as ${refusal}, and the next valid one is applied`,
  async run(stage) {
    const { scene, path } = await serveCopy(stage);
    const since = scene.mark();
    placeBad(path, scene);
    if (asked === true) {
      await scene.event("content_unusable", undefined, since);
      const { code, stderr } = await scene.epochd.command("restart", "--wait");
      assert.equal(code, 1);
      assert.match(stderr, says);
    }
    const failed = await scene.event("handoff_failed", undefined, since);
    assert.equal(failed.refusal, refusal);
    assert.match(String(failed.detail), says);
    await scene.unharmed(0);
    assert.equal(scene.count("epoch_spawned"), 1);
    const good = scene.mark();
    await Deno.remove(path).catch(() => {});
    place(path, (draft) => Deno.copyFileSync(envoyPath("1.40.0"), draft));
    const live = await scene.event("epoch_live", undefined, good);
    assert.match(String(live.version), /1\.40\.0/);
    await scene.unharmed(1);
    return "refused in preflight; epoch 0 served until the valid binary became epoch 1";
  },
}));

export const scenarios: readonly Scenario[] = [...refusals, {
  name: "a binary that is replaced again during a handoff is applied by the next handoff",
  async run(stage) {
    const { scene, path } = await serveCopy(stage);
    const since = scene.mark();
    const replaced = scene.event("preflight_passed", undefined, since).then(() => {
      place(path, (draft) => Deno.copyFileSync(envoyPath("1.38.3"), draft));
    });
    place(path, (draft) => Deno.copyFileSync(envoyPath("1.40.0"), draft));
    await replaced;
    await scene.event("epoch_live", ({ version }) => /1\.38\.3/.test(String(version)), since);
    const { epochs } = await until("only the last binary is running", async () => {
      const shown = await scene.shown();
      return shown.phase === "serving" && shown.epochs.length === 1 && shown;
    });
    assert.equal(epochs[0]?.version, "1.38.3");
    await scene.unharmed(epochs[0]?.epoch ?? 0);
    return `epoch ${epochs[0]?.epoch} runs the last installed binary`;
  },
}, {
  name: "while an unwatched binary is corrupt, every handoff is refused until it is replaced",
  async run(stage) {
    const { scene, path } = await serveCopy(stage, []);
    placeText(path, "no program\n");
    const since = scene.mark();
    assert.equal((await scene.hup("handoff_failed")).refusal, "binary_not_elf");
    scene.write({ generation: "waits" });
    const failed = await scene.event("handoff_failed", ({ handoff }) => handoff === 2, since);
    assert.equal(failed.refusal, "binary_not_elf");
    await scene.unharmed(0);
    place(path, (draft) => Deno.copyFileSync(envoyPath("1.40.0"), draft));
    const live = await scene.hup();
    await scene.event("handoff_done", ({ handoff }) => handoff === live.handoff, since);
    await until("the changed bootstrap is served", () => scene.traffic.snapshot().generations.includes("waits"));
    await scene.unharmed(1);
    return "both handoffs refused; epoch 0 kept serving";
  },
}, {
  name: "a crashed epoch restarts from its predecessor's /proc/PID/exe if the binary on disk is corrupt",
  mayFail: ["refused", "reset", "closed_early"],
  async run(stage) {
    const { scene, path } = await serveCopy(stage, []);
    await scene.hup();
    placeText(path, "no program\n");
    const since = scene.mark();
    Deno.kill(scene.pidOf(1), "SIGKILL");
    const { version } = await scene.event("epoch_live", undefined, since);
    assert.match(String(version), /1\.39\.3/);
    await scene.unharmed(1);
    return "epoch 1 restarted from /proc/PID/exe of epoch 0";
  },
}];
