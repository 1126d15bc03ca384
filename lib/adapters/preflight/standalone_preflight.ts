import { describeError } from "../../base/errors.ts";
import { refusal } from "../../core/model/refusal.ts";
import type { PreflightOutcome } from "../../runtime/service/ports.ts";
import type { ServiceConfig } from "../../settings/service_config.ts";
import { getPipedBootstrapDir } from "../bootstrap/piped_bootstrap.ts";
import { BinaryDigests } from "../files/binary_digests.ts";
import { getAddedAdminPath } from "../bootstrap/admin_address.ts";
import { EnvoyChecks } from "./checks.ts";
import { EnvoyPreflight, type EnvoyPreflightOptions } from "./preflight.ts";
import { Snapshots } from "../bootstrap/snapshots.ts";

export interface StandalonePreflightOptions extends Pick<EnvoyPreflightOptions, "executable" | "checkBindable"> {
  /** The number of workers to use if the configuration does not set one. */
  readonly defaultConcurrency: number;
  /** The hot restart version that the binary must have. */
  readonly hotRestartVersion?: string;
}

/**
 * Runs a handoff's preflight outside a supervisor. Snapshots go into a temporary directory instead of the state
 * directory, so the snapshot paths in the returned plan no longer exist.
 */
export async function runStandalonePreflight(
  config: ServiceConfig,
  { defaultConcurrency, hotRestartVersion, executable, checkBindable }: StandalonePreflightOptions,
): Promise<PreflightOutcome> {
  let directory: string;
  try {
    directory = await Deno.makeTempDir({ dir: getPipedBootstrapDir(config.envoyConfig), prefix: "epochd-preflight-" });
  } catch (error) {
    const detail = `create a temporary directory in ${Deno.env.get("TMPDIR") ?? "/tmp"}: ${describeError(error)}`;
    return { kind: "refused", refusal: refusal("snapshot_failed", detail) };
  }
  try {
    const outcome = await new EnvoyPreflight({
      envoyPath: config.envoyPath,
      executable,
      bootstrapPath: config.envoyConfig,
      flags: () => ({
        baseId: config.baseId,
        concurrency: config.concurrency ?? defaultConcurrency,
        drainTimeMs: config.drainTimeMs,
        parentShutdownTimeMs: config.parentShutdownTimeMs,
        userArgs: config.envoyArgs,
      }),
      addedAdminPath: getAddedAdminPath(config.stateDir, config.baseId),
      binaries: new BinaryDigests(),
      snapshots: new Snapshots(directory),
      checks: new EnvoyChecks(),
      checkBindable,
    }).run({ depth: "full", provenKeys: [], joining: false, hotRestartVersion }, new AbortController().signal);
    if (outcome.kind === "passed") return outcome;
    const { name, detail } = outcome.refusal;
    return { ...outcome, refusal: refusal(name, detail.replaceAll(directory, "the snapshot directory")) };
  } finally {
    await Deno.remove(directory, { recursive: true }).catch(() => {});
  }
}
