/**
 * Wall clock jumps, simulated with a preloaded library or file times instead of the system clock.
 *
 * @module
 */

import assert from "node:assert/strict";
import { compileC, zig } from "../../../../tools/native/probe.ts";
import { type TempDir, tempDir } from "../../../support/tempdir.ts";
import { until, within } from "../../../support/until.ts";
import { assertStreamCompletes } from "../../fixture.ts";
import type { Scenario } from "../../faults/support/scenario.ts";
import { probeMarker } from "../support/program.ts";

const DAY_MS = 86_400_000;
const SOURCE = decodeURIComponent(new URL("../support/jumping_clock.c", import.meta.url).pathname);

async function compileFakeClockLibrary(directory: TempDir): Promise<string> {
  // The musl target only supplies headers. The library's calls resolve to the libc of the process that loads it.
  const library = directory.at("jumping_clock.so");
  const target = ["-target", `${Deno.build.arch}-linux-musl`, "-mcpu=baseline"];
  await compileC(
    zig,
    ["cc", ...target, "-shared", "-fPIC", "-nostdlib", "-O2", "-Wall", "-Wextra", "-Werror"],
    SOURCE,
    library,
  );
  return library;
}

export const scenarios: readonly Scenario[] = [DAY_MS, -DAY_MS].map((jumpMs): Scenario => ({
  name: `a clock jump of one day ${jumpMs > 0 ? "forward" : "back"} in each phase of a handoff affects no timeout`,
  async run(context) {
    const directory = context.use(tempDir());
    const offsetFile = directory.at("offset");
    let offsetS = 0;
    // Overwrite the file in place: the processes have it memory-mapped, so it must not be replaced or truncated.
    const writeOffset = () => {
      using file = Deno.openSync(offsetFile, { write: true, create: true });
      file.writeSync(new Uint8Array(new BigInt64Array([BigInt(offsetS)]).buffer));
    };
    const jump = () => {
      offsetS += jumpMs / 1_000;
      writeOffset();
    };
    writeOffset();
    const environment = { CLOCK_OFFSET_FILE: offsetFile, LD_PRELOAD: await compileFakeClockLibrary(directory) };
    const fixture = await context.startServing({ directory, environment, extraArguments: ["--debounce", "1s"] });
    const held = fixture.traffic.hold();
    await held.opened;
    const since = fixture.getLogPosition();
    fixture.writeBootstrap({ generation: "second" });
    const changed = await fixture.waitForEvent("content_changed", undefined, since);
    jump();
    const began = await fixture.waitForEvent("handoff_began", undefined, since);
    const debounceMs = began.receivedAtMs - changed.receivedAtMs;
    assert.ok(debounceMs > 500 && debounceMs < 60_000, `the 1 s debounce took ${debounceMs} ms`);
    await fixture.waitForEvent("epoch_spawned", undefined, since);
    jump();
    await fixture.waitForEvent("handoff_live", undefined, since);
    jump();
    // The deadline must not have moved: the stream survives several polls, and the epoch exits once it is empty.
    const { received } = held;
    await until("the stream has continued for a second", () => held.received >= received + 20);
    await assertStreamCompletes(held);
    const done = await fixture.waitForEvent("handoff_done", undefined, since);
    const drainedMs = Number(done.drainedMs);
    assert.ok(drainedMs > 1_000 && drainedMs < 60_000, `the drain took ${drainedMs} ms`);
    // Log timestamps use the wall clock, so they prove that the clock did jump.
    const shownMs = Date.parse(String(done.time)) - done.receivedAtMs;
    assert.ok(Math.abs(shownMs - 3 * jumpMs) < 60_000, `the log's clock is off by ${shownMs} ms`);
    for (const wrong of ["epoch_hung", "handoff_failed", "drain_cut", "marker_failed", "bug"]) {
      assert.equal(fixture.countEvents(wrong), 0, wrong);
    }
    const { epochs, ready } = await fixture.fetchStatus();
    assert.deepEqual([epochs.length, epochs[0]?.epoch, ready], [1, 1, true]);
    // The probe uses the file's modification time, which the fake clock does not affect.
    assert.equal((await probeMarker(fixture.epochd.readyMarker)).code, 0);
    await fixture.waitForMoreRequests();
    fixture.epochd.signal("SIGTERM");
    await fixture.waitForEvent("drain_began", undefined, since);
    jump();
    await fixture.traffic.stop();
    assert.equal((await within("epochd's exit", fixture.epochd.exit)).code, 0);
    return "debounce, start, drain and shutdown took their normal times";
  },
})).concat([{
  name: "the probe rejects a ready marker from the past or the future until the next refresh",
  async run(context) {
    const fixture = await context.startServing();
    const marker = fixture.epochd.readyMarker;
    await until("the ready marker exists", () => fixture.hasReadyMarker());
    for (const [ageMs, why] of [[DAY_MS, /too old/], [-DAY_MS, /in the future/]] as const) {
      // Shift the ready marker's modification time. To the probe, that looks like a clock jump since the file was last
      // written.
      await until("the probe reports not ready", async () => {
        const then = new Date(Date.now() - ageMs);
        Deno.utimeSync(marker, then, then);
        const { code, why: said } = await probeMarker(marker);
        return code === 1 && why.test(said);
      });
      await until("the probe reports ready", async () => (await probeMarker(marker)).code === 0);
    }
    await fixture.assertHealthy(0);
    return "not ready until the next refresh, at most 2 s";
  },
}]);
