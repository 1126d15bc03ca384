// Owns: what epochd was started in and with: a directory that is removed, signals that its parent ignored or blocked, a supervisor that was
// killed just after it had started an Envoy. Must not: hold faults of an epoch.

import assert from "node:assert/strict";
import { freeBaseId } from "../../../support/envoy/base_ids.ts";
import { epochdCommand, startEpochd } from "../../../support/epochd.ts";
import { isAlive } from "../../../support/system/procfs.ts";
import { envoyPath } from "../../../support/envoy/envoys.ts";
import { until } from "../../../support/until.ts";
import { heldEnvoy } from "../support/held_envoy.ts";
import type { Scenario } from "../support/scenario.ts";
import type { Stage } from "../support/stage.ts";
import { namespaceSkipReason } from "../../../support/system/privileges.ts";

/** epochd started by `python3 -c CODE COMMAND...`, which ends in an exec. */
function startedBy(code: string): { readonly program: readonly [string, ...string[]] } {
  return {
    program: [
      "python3",
      "-c",
      `import os, signal, sys\n${code}\nos.execv(sys.argv[1], sys.argv[1:])`,
      ...epochdCommand(),
    ],
  };
}

const UNCLEAN = `signal.signal(signal.SIGCHLD, signal.SIG_IGN)
signal.pthread_sigmask(signal.SIG_BLOCK, range(1, 65))`;

function signalBits(pid: number, name: "SigIgn" | "SigBlk"): bigint {
  const status = Deno.readTextFileSync(`/proc/${pid}/status`);
  return BigInt(`0x${new RegExp(`^${name}:\\s*(\\w+)`, "m").exec(status)?.[1]}`);
}

/** Kills epochd before its Envoy can request the parent-death signal, then starts another epochd. */
async function killEarly(
  stage: Stage,
  extraArguments: readonly string[] = [],
): Promise<{ readonly orphaned: boolean }> {
  const envoy = heldEnvoy(stage, envoyPath(), { holdsEpoch0: true });
  const scene = stage.prepare({ extraArguments, envoyPath: envoy.path });
  const spawned = await scene.event("epoch_spawned", undefined, 0);
  scene.epochd.signal("SIGKILL");
  await scene.epochd.exit;
  envoy.letAllGo();
  const orphaned = await until("it is LIVE or gone", () => {
    if (!isAlive(Number(spawned.pid))) return { orphaned: false };
    return listens(scene.listenPort) && { orphaned: true };
  });
  const { baseId } = scene.epochd;
  const next = stage.use(startEpochd({
    envoyPath: envoyPath(),
    bootstrapPath: scene.bootstrapPath,
    directory: scene.directory,
    baseId,
    extraArguments,
  }));
  await next.waitForEvent("epoch_live");
  assert.equal(isAlive(Number(spawned.pid)), false);
  const ended = next.log.events.filter(({ event }) => event === "orphans_ended");
  if (orphaned.orphaned) assert.deepEqual(ended.map(({ pids }) => pids), [[String(spawned.pid)]]);
  return orphaned;
}

function listens(port: number): boolean {
  try {
    Deno.listen({ hostname: "127.0.0.1", port }).close();
    return false;
  } catch {
    return true;
  }
}

/** The file `source`, mounted over `path`; false where this user may not mount. */
function mountFile(stage: Stage, source: string, path: string): boolean {
  const run = (command: string, ...args: string[]) =>
    new Deno.Command(command, { args, stdout: "null", stderr: "null" }).outputSync().success;
  if (!run("mount", "--bind", source, path)) return false;
  stage.use({ [Symbol.dispose]: () => void run("umount", "--lazy", path) });
  return true;
}

export const scenarios: readonly Scenario[] = [{
  name:
    "bootstrap that is a mount of its own: status and log say that a replacement outside is never seen; a write into it is",
  skipReason: namespaceSkipReason,
  async run(stage) {
    let mounted = false;
    const scene = await stage.serve({
      baseId: freeBaseId(),
      before: ({ directory }) => {
        const path = directory.at("envoy.yaml");
        mounted = mountFile(stage, directory.write("outside.yaml", Deno.readTextFileSync(path)), path);
      },
    });
    assert.ok(mounted, "cannot bind-mount the bootstrap");
    scene.directory.write("outside.yaml", scene.text({ generation: "written" }));
    await until("it is followed", () => scene.traffic.snapshot().generations.includes("written"));
    const told = await scene.event("watch_changed", ({ mode }) => mode === "mount", 0);
    assert.match(String(told.why), /envoy\.yaml is a mount of its own; mount its directory instead$/);
    const { stdout } = await scene.epochd.command("status");
    assert.match(stdout, /watching the bootstrap by polling, and never sees what replaces it outside/);
    await scene.unharmed(1);
    return "told in log and status";
  },
}, {
  name: "working directory removed: edits and a crash go on as before, and it can be put back",
  async run(stage) {
    const gone = Deno.makeTempDirSync({ prefix: "epd-release-" });
    stage.use({ [Symbol.dispose]: () => Deno.removeSync(gone, { recursive: true }) });
    const scene = await stage.serve({
      ...startedBy(`os.chdir(${JSON.stringify(gone)})`),
      extraArguments: ["--on-crash", "restart"],
    });
    Deno.removeSync(gone, { recursive: true });
    assert.equal(await scene.goodChange(), 1);
    assert.equal(await scene.goodChange(), 2);
    const { failed } = scene.traffic.snapshot();
    assert.equal(failed, 0);
    await scene.traffic.stop();
    const since = scene.mark();
    Deno.kill(scene.pidOf(2), "SIGKILL");
    await scene.event("epoch_live", ({ epoch }) => epoch === 0, since);
    // Put back, as the next deploy does.
    Deno.mkdirSync(gone);
    await scene.hup();
    return "two handoffs and a restart in place from a directory that is gone";
  },
}, {
  name:
    "signals that the parent ignored and blocked: edits follow, children are reaped, Envoy has clean ones, SIGTERM ends it",
  async run(stage) {
    const scene = await stage.serve(startedBy(UNCLEAN));
    assert.equal(await scene.goodChange(), 1);
    assert.equal(scene.count("bug"), 0);
    assert.equal(signalBits(scene.pidOf(1), "SigBlk"), 0n);
    assert.equal((signalBits(scene.pidOf(1), "SigIgn") >> 16n) & 1n, 0n, "SIGCHLD is ignored");
    await scene.hup();
    await scene.traffic.stop();
    scene.epochd.signal("SIGTERM");
    scene.epochd.signal("SIGTERM");
    assert.equal((await scene.epochd.exit).code, 0);
    return "as with clean ones";
  },
}, {
  name: "epochd killed just after it started an Envoy: the next one ends what is left, and serves",
  async run(stage) {
    assert.equal((await killEarly(stage)).orphaned, true);
    return "the orphan was terminated";
  },
}, {
  name: "the same with --cross-pod, where another pod may serve: the Envoy goes with its epochd, however early",
  async run(stage) {
    for (let round = 0; round < 5; round++) {
      assert.equal((await killEarly(stage, ["--cross-pod"])).orphaned, false);
    }
    return "no orphan in 5 kills";
  },
}];
