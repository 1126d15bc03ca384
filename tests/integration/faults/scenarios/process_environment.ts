/**
 * Faults in epochd's process environment: a bind-mounted bootstrap, a deleted working directory, inherited signal
 * masks, and an Envoy left behind by a killed supervisor.
 *
 * @module
 */

import assert from "node:assert/strict";
import { freeBaseId } from "../../../support/envoy/base_ids.ts";
import { epochdCommand, startEpochd } from "../../../support/epochd.ts";
import { isAlive } from "../../../support/system/procfs.ts";
import { listRelays } from "../../../support/envoy/relays.ts";
import { envoyPath } from "../../../support/envoy/envoys.ts";
import { until } from "../../../support/until.ts";
import { createBlockingEnvoy } from "../support/envoy_wrappers.ts";
import type { Scenario } from "../support/scenario.ts";
import type { ScenarioContext } from "../support/context.ts";
import { namespaceSkipReason } from "../../../support/system/privileges.ts";

/** Returns start options that run the Python `code` and then exec epochd in the same process. */
function withPythonPrelude(code: string): { readonly program: readonly [string, ...string[]] } {
  return {
    program: [
      "python3",
      "-c",
      `import os, signal, sys\n${code}\nos.execv(sys.argv[1], sys.argv[1:])`,
      ...epochdCommand(),
    ],
  };
}

const IGNORE_AND_BLOCK_SIGNALS = `signal.signal(signal.SIGCHLD, signal.SIG_IGN)
signal.pthread_sigmask(signal.SIG_BLOCK, range(1, 65))`;

function readSignalMask(pid: number, name: "SigIgn" | "SigBlk"): bigint {
  const status = Deno.readTextFileSync(`/proc/${pid}/status`);
  return BigInt(`0x${new RegExp(`^${name}:\\s*(\\w+)`, "m").exec(status)?.[1]}`);
}

/**
 * Kills epochd before its Envoy can request the parent-death signal, then starts another epochd. Returns that and the
 * orphan's pid once the new Envoy is LIVE.
 */
async function killEpochdAfterSpawnAndRestart(context: ScenarioContext, extraArguments: readonly string[] = []) {
  const envoy = createBlockingEnvoy(context, envoyPath(), { holdsEpoch0: true });
  const fixture = context.startEpochd({ extraArguments, envoyPath: envoy.path });
  const spawned = await fixture.waitForEvent("epoch_spawned", undefined, 0);
  fixture.epochd.signal("SIGKILL");
  await fixture.epochd.exit;
  // As if epochd had died before it started the relay, which would kill the orphan.
  for (const { pid } of listRelays(fixture.epochd.baseId)) Deno.kill(pid, "SIGKILL");
  envoy.releaseAll();
  await until("the orphan is listening", () => isPortInUse(fixture.listenPort));
  const { baseId } = fixture.epochd;
  const next = context.use(startEpochd({
    envoyPath: envoyPath(),
    bootstrapPath: fixture.bootstrapPath,
    directory: fixture.directory,
    baseId,
    extraArguments,
  }));
  await next.waitForEvent("epoch_live");
  return { next, orphan: Number(spawned.pid) };
}

function isPortInUse(port: number): boolean {
  try {
    Deno.listen({ hostname: "127.0.0.1", port }).close();
    return false;
  } catch {
    return true;
  }
}

/** Bind-mounts the file `source` over `path` for the duration of the scenario. Returns false if that is not allowed. */
function tryBindMountFile(context: ScenarioContext, source: string, path: string): boolean {
  const run = (command: string, ...args: string[]) =>
    new Deno.Command(command, { args, stdout: "null", stderr: "null" }).outputSync().success;
  if (!run("mount", "--bind", source, path)) return false;
  context.use({ [Symbol.dispose]: () => void run("umount", "--lazy", path) });
  return true;
}

export const scenarios: readonly Scenario[] = [{
  name: "a bind-mounted bootstrap is polled, with a warning that replacing the source file has no effect",
  skipReason: namespaceSkipReason,
  async run(context) {
    let mounted = false;
    const fixture = await context.startServing({
      baseId: freeBaseId(),
      before: ({ directory }) => {
        const path = directory.at("envoy.yaml");
        mounted = tryBindMountFile(context, directory.write("outside.yaml", Deno.readTextFileSync(path)), path);
      },
    });
    assert.ok(mounted, "cannot bind-mount the bootstrap");
    fixture.directory.write("outside.yaml", fixture.renderBootstrap({ generation: "written" }));
    await until("the in-place write is applied", () => fixture.traffic.snapshot().generations.includes("written"));
    const event = await fixture.waitForEvent("watch_changed", ({ mode }) => mode === "mount", 0);
    assert.match(String(event.why), /envoy\.yaml is mounted as a single file; mount its directory instead$/);
    const { stdout } = await fixture.epochd.command("status");
    assert.match(
      stdout,
      /watching the bootstrap by polling \(bind-mounted file: replacing it on the host is not detected\)/,
    );
    await fixture.assertHealthy(1);
    return "warning shown in log and status";
  },
}, {
  name: "handoffs and crash recovery work after epochd's working directory is deleted",
  async run(context) {
    const gone = Deno.makeTempDirSync({ prefix: "epd-release-" });
    context.use({ [Symbol.dispose]: () => Deno.removeSync(gone, { recursive: true }) });
    const fixture = await context.startServing({
      ...withPythonPrelude(`os.chdir(${JSON.stringify(gone)})`),
      extraArguments: ["--on-crash", "restart"],
    });
    Deno.removeSync(gone, { recursive: true });
    // Without an edit no validation runs, so Envoy itself is the first process to be spawned.
    await fixture.waitForHandoffDone(await fixture.sighupAndWait());
    assert.equal(await fixture.editBootstrapAndAwaitHandoff(), 2);
    const { failed } = fixture.traffic.snapshot();
    assert.equal(failed, 0);
    await fixture.traffic.stop();
    const since = await fixture.crashEpoch(2);
    await fixture.waitForEvent("epoch_live", ({ epoch }) => epoch === 3, since);
    // Recreate the directory, as the next deployment would.
    Deno.mkdirSync(gone);
    await fixture.sighupAndWait();
    return "two handoffs and a restart in place from a deleted directory";
  },
}, {
  name: "epochd works with inherited ignored and blocked signals, and does not pass them on to Envoy",
  async run(context) {
    const fixture = await context.startServing(withPythonPrelude(IGNORE_AND_BLOCK_SIGNALS));
    assert.equal(await fixture.editBootstrapAndAwaitHandoff(), 1);
    assert.equal(fixture.countEvents("bug"), 0);
    assert.equal(readSignalMask(fixture.getEpochPid(1), "SigBlk"), 0n);
    assert.equal((readSignalMask(fixture.getEpochPid(1), "SigIgn") >> 16n) & 1n, 0n, "Envoy must not ignore SIGCHLD");
    await fixture.sighupAndWait();
    await fixture.traffic.stop();
    fixture.epochd.signal("SIGTERM");
    fixture.epochd.signal("SIGTERM");
    assert.equal((await fixture.epochd.exit).code, 0);
    return "same as with default signal handling";
  },
}, {
  name: "an Envoy orphaned by killing epochd right after the spawn is terminated by the next epochd",
  async run(context) {
    const { next, orphan } = await killEpochdAfterSpawnAndRestart(context);
    assert.equal(isAlive(orphan), false);
    assert.deepEqual((await next.waitForEvent("orphans_terminated")).pids, [String(orphan)]);
    return "the orphan was terminated";
  },
}, {
  name: "with --cross-pod, the next epochd terminates an Envoy orphaned right after the spawn instead of joining it",
  async run(context) {
    const { next, orphan } = await killEpochdAfterSpawnAndRestart(context, ["--cross-pod"]);
    assert.equal((await next.waitForEvent("epoch_live")).epoch, 0);
    assert.equal(isAlive(orphan), false);
    await next.waitForEvent("ready_changed", ({ ready }) => ready === true);
    return "the orphan was terminated";
  },
}];
