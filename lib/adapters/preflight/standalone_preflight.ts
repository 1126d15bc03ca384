import { describeError } from "../../base/errors.ts";
import { refusal } from "../../core/model/refusal.ts";
import type { PreflightOutcome } from "../../runtime/service/ports.ts";
import type { ServiceConfig } from "../../settings/service_config.ts";
import { getPipedBootstrapDir } from "../bootstrap/piped_bootstrap.ts";
import { BinaryDigests } from "../files/binary_digests.ts";
import { getAddedAdminPath } from "../bootstrap/admin_address.ts";
import { ChecksWithCleanup } from "./created_logs.ts";
import { EnvoyPreflight, type EnvoyPreflightOptions } from "./preflight.ts";
import { Snapshots } from "../bootstrap/snapshots.ts";
import { BinaryFinder } from "../rollback/binary_finder.ts";
import { buildEpochFlags } from "../bootstrap/argv.ts";
import { observedInputs } from "../../core/desired/plans.ts";
import { toContent } from "../files/file_watch.ts";

export interface StandalonePreflightOptions extends Pick<EnvoyPreflightOptions, "checkBindable" | "onPassed"> {
  /** The number of workers to use if the configuration does not set one. */
  readonly defaultConcurrency: number;
  /** The hot restart version that the binary must have. */
  readonly hotRestartVersion?: string;
  /** The extension that selects the bootstrap's format, if its own name has none. */
  readonly extension?: string;
}

/**
 * Runs a handoff's preflight outside a supervisor. Snapshots go into a temporary directory instead of the state
 * directory, so the snapshot paths in the returned plan no longer exist.
 */
export async function runStandalonePreflight(
  config: ServiceConfig,
  { defaultConcurrency, hotRestartVersion, extension = "", ...hooks }: StandalonePreflightOptions,
): Promise<PreflightOutcome> {
  const piped = getPipedBootstrapDir(config.envoyConfig);
  // /tmp is read-only in a pod, but /run/epochd is a volume there, and every hot restart needs /dev/shm.
  const parents = piped === undefined ? [Deno.env.get("TMPDIR") ?? "/tmp", "/run/epochd", "/dev/shm"] : [piped];
  let directory: string | undefined;
  const problems: string[] = [];
  for (const dir of parents) {
    directory ??= await Deno.makeTempDir({ dir, prefix: "epochd-preflight-" })
      .catch((error) => void problems.push(`${dir}: ${describeError(error)}`));
  }
  if (directory === undefined) {
    const detail = `create a temporary directory in ${problems.join("; ")}`;
    return { kind: "refused", refusal: refusal("snapshot_failed", detail) };
  }
  try {
    const snapshots = new Snapshots(directory);
    const finder = new BinaryFinder({ digests: new BinaryDigests(), getEnvoyPath: () => config.envoyPath });
    const [bootstrap, binary] = [await snapshots.readFile(config.envoyConfig), await finder.inspect(config.envoyPath)];
    const path = config.envoyConfig + extension;
    if (bootstrap.kind === "read") snapshots.remember({ ...bootstrap, path });
    const plan = observedInputs({ bootstrap: toContent(bootstrap), binary: toContent(binary) }, config);
    const outcome = await new EnvoyPreflight({
      getPaths: () => config,
      getFlags: (plan) =>
        buildEpochFlags(plan, { baseId: config.baseId, concurrency: config.concurrency ?? defaultConcurrency }),
      addedAdminPath: getAddedAdminPath(config.stateDir, config.baseId),
      finder,
      snapshots,
      checks: new ChecksWithCleanup(),
      ...hooks,
    }).run({ plan, depth: "full", hotRestartVersion }, new AbortController().signal);
    if (outcome.kind === "passed") return outcome;
    const { name, detail } = outcome.refusal;
    const shown = detail.replaceAll(directory, "the snapshot directory").replaceAll(path, () => config.envoyConfig);
    return { ...outcome, refusal: refusal(name, shown) };
  } finally {
    await Deno.remove(directory, { recursive: true }).catch(() => {});
  }
}
