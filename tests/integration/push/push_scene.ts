/**
 * Helpers for tests of `epochd push` and the binary store.
 *
 * @module
 */
import assert from "node:assert/strict";
import type { Epochd, EpochdOptions } from "../../support/epochd.ts";
import type { Scene } from "../scene.ts";

export interface Slot {
  readonly digest: string;
  readonly version: string;
  readonly running: boolean;
  readonly current: boolean;
  readonly previous: boolean;
  readonly signed: boolean;
}

/** Starts epochd with --binary-dir set to `slots` in the fixture's directory. */
export async function startWithSlots(here: Scene, options: Partial<EpochdOptions> = {}): Promise<Epochd> {
  const { extraArguments = [] } = options;
  return await here.start({
    ...options,
    extraArguments: ["--binary-dir", here.directory.at("slots"), ...extraArguments],
  });
}

export async function slotsOf(epochd: Epochd): Promise<readonly Slot[]> {
  const { code, stdout, stderr } = await epochd.command("binaries", "--json");
  assert.equal(code, 0, stderr);
  return JSON.parse(stdout).slots;
}

/** Lists the entries of the service's binary store, excluding its lock file. */
export function slotNames(here: Scene): readonly string[] {
  const names = [...Deno.readDirSync(here.directory.at("slots/envoy"))].map(({ name }) => name);
  return names.filter((name) => name !== ".lock").sort();
}

export function linkOf(here: Scene, name: "current" | "previous"): string | undefined {
  try {
    return Deno.readLinkSync(here.directory.at("slots/envoy", name));
  } catch {
    return undefined;
  }
}
