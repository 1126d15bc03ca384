/**
 * Exhausted inotify limits, simulated in a user namespace so that other users are unaffected.
 *
 * @module
 */

import assert from "node:assert/strict";
import { busyThreadCount, openFileCount } from "../../../support/system/procfs.ts";
import { until } from "../../../support/until.ts";
import type { Scenario } from "../../faults/support/scenario.ts";
import { commandSucceeds, mustRun, wrapEpochdInShellScript } from "../support/program.ts";

/**
 * A user namespace has its own inotify limits. Some machines disable user namespaces, and then these scenarios skip.
 */
const canLimit = await commandSucceeds("unshare", "--user", "--map-root-user", "true");

const limits = ["max_inotify_instances", "max_inotify_watches"] as const;

/** Runs about a hundred polls of `path` under the shell script `wrapper`. epochd itself polls too rarely to show a leak. */
async function assertPollingDoesNotLeak(wrapper: string, path: string): Promise<void> {
  const poller = `${import.meta.dirname}/../support/fast_poller.ts`;
  const args = ["-c", wrapper, "sh", Deno.execPath(), "run", "-A", "--no-check", poller, path];
  const { stdout } = await new Deno.Command("sh", { args, stderr: "inherit" }).output();
  const { mode, threads, files } = JSON.parse(new TextDecoder().decode(stdout));
  assert.equal(mode, "polling");
  assert.ok(threads <= 5 && files <= 5, `polling leaked ${threads} threads and ${files} files`);
}

export const scenarios: readonly Scenario[] = limits.map((limit): Scenario => ({
  name: `epochd polls the bootstrap while ${limit} is exhausted and returns to inotify afterwards`,
  skipReason: canLimit ? undefined : "needs user namespaces",
  async run(context) {
    const file = `/proc/sys/user/${limit}`;
    const limited = `exec unshare --user --map-root-user sh -c 'echo 0 > ${file}; exec "$@"' sh "$@"`;
    const program = wrapEpochdInShellScript(limited);
    const fixture = await context.startServing({ program });
    const { pid } = fixture.epochd;
    const fallback = await fixture.waitForEvent("watch_changed", (event) => event.mode === "polling", 0);
    assert.equal(fallback.level, "warn");
    assert.match((await fixture.epochd.command("status", "--json")).stdout, /"mode": ?"polling"/);
    const countThreadsAndFiles = () => [busyThreadCount(pid), openFileCount(pid)];
    const before = countThreadsAndFiles();
    assert.equal(await fixture.editBootstrapAndAwaitHandoff(), 1);
    assert.equal(await fixture.editBootstrapAndAwaitHandoff(), 2);
    await until(
      `the thread and descriptor counts are near ${before}`,
      () => countThreadsAndFiles().every((count, at) => count <= before[at]! + 5),
    );
    await assertPollingDoesNotLeak(limited, fixture.directory.write("polled", "content"));
    const since = fixture.getLogPosition();
    await mustRun("nsenter", "--target", String(pid), "--user", "sh", "-c", `echo 1000 > ${file}`);
    await fixture.waitForEvent("watch_changed", (event) => event.mode === "events", since);
    assert.equal(await fixture.editBootstrapAndAwaitHandoff(), 3);
    assert.equal(fixture.countEvents("watch_changed"), 2, "each mode change must be logged once");
    return "fell back to polling, then returned to inotify";
  },
}));
