/**
 * Helpers for tests of `epochd push` and the binary store.
 *
 * @module
 */
import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { sha256 } from "../../../lib/base/content.ts";
import type { Override } from "../../../lib/core/model/inputs.ts";
import type { Journal } from "../../../lib/runtime/journal/journal.ts";
import { envoyPath, type EnvoyVersion } from "../../support/envoy/envoys.ts";
import type { Epochd, EpochdOptions } from "../../support/epochd.ts";
import { until } from "../../support/until.ts";
import type { Fixture } from "../fixture.ts";

export interface StoredBinary {
  readonly digest: string;
  readonly version: string;
  readonly running: boolean;
  readonly current: boolean;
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

/** Returns the SHA-256 of an Envoy, which is its name in the binary store. */
export function hashEnvoy(version: EnvoyVersion): string {
  return sha256(readFileSync(envoyPath(version)));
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

/** Returns the version of the stored binary that the desired plan has. It waits for the copy of an installed one. */
export async function readDesiredVersion(epochd: Epochd): Promise<string> {
  const find = async () => (await listStoredBinaries(epochd)).find(({ current }) => current);
  return (await until("the desired binary is in the store", find, { everyMs: 200 })).version;
}

/** Waits until the installed binary has been copied into the store, and returns the store's entries. */
export function waitForInstalledCopy(fixture: Fixture): Promise<readonly string[]> {
  return until("the installed binary is copied", () => {
    const names = listStoreEntries(fixture);
    return names.length > 0 && names.every((name) => name.length === 64) && names;
  });
}

/** Returns the override of the binary, as the journal has it. */
export function readBinaryOverride({ stateDir }: Epochd): Override | undefined {
  const { plans }: Journal = JSON.parse(readFileSync(`${stateDir}/journal.v2.json`, "utf8"));
  return plans?.slots?.default?.binary?.override;
}

/** Writes a script that runs the shell code `body` and then execs Envoy, and returns its path. */
export function writeEnvoyWrapper(fixture: Fixture, name: string, body: string): string {
  const path = fixture.directory.write(name, `#!/bin/sh\nreal=${envoyPath("1.40.2")}\n${body}\nexec "$real" "$@"\n`);
  Deno.chmodSync(path, 0o755);
  return path;
}
