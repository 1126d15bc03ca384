/**
 * Helpers for the tests of the desired plan.
 *
 * @module
 */
import assert from "node:assert/strict";
import type { Epochd, EpochdOptions } from "../../support/epochd.ts";
import { fetchOnce } from "../../support/traffic/http_client.ts";
import { until, within } from "../../support/until.ts";
import { fetchStatus, waitUntilOnlyOneEpochAccepts } from "../draining/helpers.ts";
import { findEvents, type Fixture } from "../fixture.ts";

export const SHORT_DRAIN = { drainTimeMs: 1_000, parentShutdownTimeMs: 2_000 } as const;

/** Runs a command that must succeed, and returns its output. */
export async function run(epochd: Epochd, ...args: string[]): Promise<string> {
  const { code, stdout, stderr } = await epochd.command(...args);
  assert.equal(code, 0, `${args.join(" ")}: ${stdout}${stderr}`);
  return stdout;
}

export async function stopEpochd(epochd: Epochd): Promise<void> {
  epochd.signal("SIGTERM");
  await within("epochd to exit", epochd.exit);
}

export async function restartEpochd(fixture: Fixture, epochd: Epochd, options: Partial<EpochdOptions>) {
  await stopEpochd(epochd);
  return await fixture.start({ ...options, baseId: epochd.baseId });
}

/** Waits until only the newest epoch accepts connections, then asserts which bootstrap responds. */
export async function assertServes(fixture: Fixture, epochd: Epochd, generation: string): Promise<void> {
  await waitUntilOnlyOneEpochAccepts(fixture, epochd, Number(findEvents(epochd, "epoch_live").at(-1)?.epoch));
  assert.equal(await fetchGeneration(fixture), generation);
}

export async function fetchGeneration({ listener }: Fixture): Promise<string | undefined> {
  return (await fetchOnce(listener, { path: "/direct", timeoutMs: 60_000 })).headers.get("x-generation");
}

/** Runs `action` and waits until another epoch is LIVE. Returns that epoch's `epoch_live` event. */
export async function waitForNextEpoch(epochd: Epochd, action: () => unknown) {
  const since = epochd.log.nextEventIndex();
  await action();
  return await epochd.waitForEvent("epoch_live", undefined, { since });
}

/** Waits until the service `envoy` has this sync status. */
export async function waitForSync(epochd: Epochd, state: string): Promise<void> {
  await until(`the sync status is ${state}`, async () => {
    const { sync }: { readonly phase: string; readonly sync?: { readonly state: string } } = await fetchStatus(epochd);
    assert.equal(sync?.state, state);
    return true;
  }, { everyMs: 200 });
}

/** Waits until `epochd status --check` exits with this code, and returns its output. */
export function waitForCheck(epochd: Epochd, code: number): Promise<string> {
  return until(`status --check exits with ${code}`, async () => {
    const check = await epochd.command("status", "--check");
    assert.equal(check.code, code, check.stdout);
    return check.stdout;
  }, { everyMs: 500 });
}
