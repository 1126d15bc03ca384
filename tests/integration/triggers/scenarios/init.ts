/**
 * epochd as PID 1 of a PID namespace, as in a container.
 *
 * @module
 */

import assert from "node:assert/strict";
import { childrenOf, isAlive, readProcessInfo, zombiesOf } from "../../../support/system/procfs.ts";
import { until, within } from "../../../support/until.ts";
import { NO_EPOCH_SERVES, type Scenario } from "../../faults/support/scenario.ts";
import type { ScenarioFixture } from "../../faults/support/fixture.ts";
import type { ScenarioContext } from "../../faults/support/context.ts";
import { mustRun, wrapEpochdInShellScript } from "../support/program.ts";
import { namespaceSkipReason } from "../../../support/system/privileges.ts";

/** Flags for unshare(1). `--kill-child` ensures that no process outlives an aborted test. */
const UNSHARE = ["--pid", "--fork", "--mount-proc", "--kill-child"] as const;

/** Starts epochd as PID 1 of a new namespace. Returns the fixture and epochd's pid as seen from the test. */
async function startAsPid1(context: ScenarioContext, extraArguments: readonly string[] = []) {
  const program = wrapEpochdInShellScript(`exec unshare ${UNSHARE.join(" ")} "$@"`);
  const fixture = await context.startServing({ program, extraArguments });
  const [init] = childrenOf(fixture.epochd.pid);
  assert.ok(init !== undefined);
  const started = await fixture.waitForEvent("supervisor_started", undefined, 0);
  assert.equal(started.pid, 1);
  return { fixture, init: init.pid };
}

async function assertNoZombies(fixture: ScenarioFixture, initPid: number): Promise<void> {
  await until("epochd has no zombie children", () => zombiesOf(initPid).length === 0);
  assert.equal(fixture.countEvents("bug"), 0);
}

async function assertExitsOnSigterm(fixture: ScenarioFixture, initPid: number): Promise<void> {
  await fixture.traffic.stop();
  Deno.kill(initPid, "SIGTERM");
  assert.equal((await within("epochd's exit", fixture.epochd.exit)).code, 0);
}

const asInit: readonly Scenario[] = [
  {
    name: "as PID 1, epochd reaps every Envoy and validator and exits with 0 on SIGTERM",
    async run(context) {
      const { fixture, init } = await startAsPid1(context);
      assert.equal(await fixture.editBootstrapAndAwaitHandoff(), 1);
      fixture.writeBootstrapText("nonsense: true\n");
      await fixture.waitForEvent("handoff_failed", undefined, 0);
      assert.equal(await fixture.editBootstrapAndAwaitHandoff(), 2);
      Deno.kill(init, "SIGHUP");
      await fixture.waitForEvent("handoff_done", (event) => event.to === 3, 0);
      await assertNoZombies(fixture, init);
      await until("only one Envoy and its relay are left", () => childrenOf(init).length === 2);
      await assertExitsOnSigterm(fixture, init);
      return "4 epochs, no zombie, exit 0";
    },
  },
  {
    name: "as PID 1, epochd reaps and restarts a crashed Envoy",
    mayFail: NO_EPOCH_SERVES,
    async run(context) {
      const { fixture, init } = await startAsPid1(context, ["--on-crash", "restart"]);
      const since = fixture.getLogPosition();
      for (const { pid, name } of childrenOf(init)) if (name.startsWith("envoy")) Deno.kill(pid, "SIGKILL");
      await fixture.waitForEvent("epoch_live", undefined, since);
      await assertNoZombies(fixture, init);
      await fixture.waitForMoreRequests();
      await assertExitsOnSigterm(fixture, init);
      return "reaped and restarted";
    },
  },
  {
    name: "as PID 1, epochd does not reap unrelated orphans, but handoffs still work",
    async run(context) {
      const { fixture, init } = await startAsPid1(context);
      // Like a background job in `kubectl exec`: the shell exits and its child is reparented to PID 1.
      await mustRun("nsenter", "--target", String(init), "--pid", "--mount", "sh", "-c", "sleep 0.1 &");
      await until("the orphan has become a zombie", () => zombiesOf(init).some(({ name }) => name === "sleep"));
      assert.equal(await fixture.editBootstrapAndAwaitHandoff(), 1);
      assert.equal(await fixture.editBootstrapAndAwaitHandoff(), 2);
      await until("Envoys and relays are reaped", () => zombiesOf(init).every(({ name }) => name === "sleep"));
      await assertExitsOnSigterm(fixture, init);
      return "one zombie remains; handoffs still work";
    },
  },
  {
    name: "under a reaping init (tini, shareProcessNamespace), no zombies remain",
    async run(context) {
      // A minimal init: it forwards no signals, reaps all children and exits with epochd.
      const init = `exec unshare ${UNSHARE.join(" ")} sh -c '"$@" & wait $!' sh "$@"`;
      const fixture = await context.startServing({ program: wrapEpochdInShellScript(init) });
      const [shell] = childrenOf(fixture.epochd.pid);
      assert.ok(shell !== undefined);
      const epochd = childrenOf(shell.pid).find(({ pid }) => pid !== shell.pid);
      assert.ok(epochd !== undefined);
      await mustRun("nsenter", "--target", String(shell.pid), "--pid", "--mount", "sh", "-c", "sleep 0.1 &");
      assert.equal(await fixture.editBootstrapAndAwaitHandoff(), 1);
      await until(
        "there are no zombies",
        () => zombiesOf(shell.pid).length === 0 && zombiesOf(epochd.pid).length === 0,
      );
      assert.equal(readProcessInfo(epochd.pid)?.parentPid, shell.pid);
      await fixture.traffic.stop();
      Deno.kill(epochd.pid, "SIGTERM");
      assert.equal((await within("epochd's exit", fixture.epochd.exit)).code, 0);
      assert.equal(isAlive(epochd.pid), false);
      return "no zombies";
    },
  },
];

export const scenarios: readonly Scenario[] = asInit.map((one) => ({ ...one, skipReason: namespaceSkipReason }));
