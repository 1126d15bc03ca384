/**
 * Helpers for tests of `epochd push` and the binary store.
 *
 * @module
 */
import assert from "node:assert/strict";
import type { Epochd, EpochdOptions } from "../../support/epochd.ts";
import type { Fixture } from "../fixture.ts";

export interface StoredBinary {
  readonly digest: string;
  readonly version: string;
  readonly running: boolean;
  readonly current: boolean;
  readonly previous: boolean;
  readonly signed: boolean;
}

/** Starts epochd with --binary-dir set to a subdirectory of the fixture's directory. */
export async function startWithBinaryStore(fixture: Fixture, options: Partial<EpochdOptions> = {}): Promise<Epochd> {
  const { extraArguments = [] } = options;
  return await fixture.start({
    ...options,
    extraArguments: ["--binary-dir", fixture.directory.at("slots"), ...extraArguments],
  });
}

export async function listStoredBinaries(epochd: Epochd): Promise<readonly StoredBinary[]> {
  const { code, stdout, stderr } = await epochd.command("binaries", "--json");
  assert.equal(code, 0, stderr);
  return JSON.parse(stdout).binaries;
}

/** Lists the entries of the service's binary store, excluding its lock file. */
export function listStoreEntries(fixture: Fixture): readonly string[] {
  const names = [...Deno.readDirSync(fixture.directory.at("slots/envoy"))].map(({ name }) => name);
  return names.filter((name) => name !== ".lock").sort();
}

export function readBinaryStoreSymlink(fixture: Fixture, name: "current" | "previous"): string | undefined {
  try {
    return Deno.readLinkSync(fixture.directory.at("slots/envoy", name));
  } catch {
    return undefined;
  }
}
