/**
 * The content adapters of one supervisor, which shares nothing but a directory with the others.
 *
 * @module
 */
import assert from "node:assert/strict";
import { ServiceContents } from "../../../../lib/adapters/rollback/contents.ts";
import { JournalFile } from "../../../../lib/adapters/rollback/journal_file.ts";
import { JournalPlans } from "../../../../lib/adapters/rollback/saved_plans.ts";
import { loadRunConfig } from "../../../../lib/config/load.ts";
import { observedInputs } from "../../../../lib/core/desired/plans.ts";
import type { Plan } from "../../../../lib/core/model/epoch.ts";
import type { SupervisorFact } from "../../../../lib/observe/log/supervisor_fact.ts";
import type { ServiceConfig } from "../../../../lib/settings/service_config.ts";
import type { TempDir } from "../../../support/tempdir.ts";

/** Hashes are cached by stat for the whole process, and inodes are reused, so each file needs its own mtime. */
let nextMtimeSeconds = 1_000;

/** Replaces the file at `envoy_path` by a rename, as a package manager does. */
export function installBinary(dir: TempDir, text: string, mode = 0o755): void {
  const path = dir.write("envoy.new", text);
  Deno.chmodSync(path, mode);
  Deno.utimeSync(path, 1_000, nextMtimeSeconds++);
  Deno.renameSync(path, dir.at("envoy"));
}

/** Writes the bootstrap `good` and the binary `one`. */
export function installFiles(dir: TempDir): void {
  dir.write("envoy.yaml", "good");
  installBinary(dir, "one");
}

/** Creates the adapters, by default with `binary_dir`. */
export async function createSupervisor(dir: TempDir, settings: Partial<ServiceConfig> = {}, isInPod = false) {
  const flags = { "envoy-path": dir.at("envoy"), "envoy-config": dir.at("envoy.yaml"), "state-dir": dir.path };
  const loaded = await loadRunConfig({ ...flags, "binary-dir": dir.at("binaries") }, {});
  assert.ok(loaded.kind === "loaded");
  const config = { ...Object.values(loaded.config.services)[0]!, ...settings };
  const logged: SupervisorFact[] = [];
  const journal = new JournalFile(dir.path);
  const shared = {
    service: "edge",
    journal,
    getConfig: () => config,
    emit: (fact: SupervisorFact) => logged.push(fact),
  };
  const contents = new ServiceContents({ ...shared, history: journal, listInUse: () => [], isInPod });
  const { digests, finder, snapshots, store } = contents;
  await store?.createAndRepairDirectory();
  const plans = new JournalPlans({ ...shared, digests, finder, snapshots });

  /** Returns the plan of the files, with the snapshot that a preflight takes. */
  async function readPlan(): Promise<Plan> {
    const inputs = observedInputs(await contents.readFiles(), config);
    await snapshots.save(snapshots.get(inputs.bootstrap)!);
    return { ...inputs, bootstrapPath: "", binaryPath: config.envoyPath, admin: { kind: "unix", path: "/admin" } };
  }

  return {
    config,
    contents,
    journal,
    plans,
    logged,
    readPlan,
    load: async (isCounted = true) => plans.load(await contents.readFiles(), isCounted),
    /** Does what follows once the files are LIVE. */
    async serve({ isLastGood = true } = {}): Promise<Plan> {
      const plan = await readPlan();
      await contents.keep(plan, Deno.pid, "sha/1.40.0/Clean");
      if (isLastGood) await plans.saveLastGood(plan);
      return plan;
    },
  };
}
