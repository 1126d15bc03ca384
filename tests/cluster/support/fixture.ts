/**
 * The fixture for cluster tests: a new cluster with images built from this tree, a namespace, and sequential steps.
 *
 * @module
 */
import type { EnvoyVersion } from "../../support/envoy/envoys.ts";
import { type TempDir, tempDir } from "../../support/tempdir.ts";
import { Cluster, clusterSkipReason } from "./cluster.ts";
import { writeChartImageArchives } from "./release.ts";

export const NAMESPACE = "edge";
const ENVOYS: readonly EnvoyVersion[] = ["1.39.3", "1.40.2"];

export interface ClusterFixture {
  readonly cluster: Cluster;
  readonly directory: TempDir;
  /** Runs a test step. A failed step aborts the test, because later steps depend on it. */
  readonly step: (name: string, act: () => Promise<void>) => Promise<void>;
}

export interface ClusterTestOptions {
  /** The Pod Security level that is enforced in the namespace. */
  readonly level: "restricted" | "privileged";
  /** Number of nodes. Default: 1. */
  readonly nodes?: number;
}

/**
 * Registers a test that runs on a new cluster. If no cluster can run here, the test is skipped with the reason in its
 * name.
 */
export async function clusterTest(
  name: string,
  { level, nodes }: ClusterTestOptions,
  act: (fixture: ClusterFixture) => Promise<void>,
): Promise<void> {
  const skipReason = await clusterSkipReason();
  Deno.test({
    name: skipReason === undefined ? name : `${name} (${skipReason})`,
    ignore: skipReason !== undefined,
    async fn(t) {
      await using directory = tempDir();
      await using cluster = await Cluster.up(await writeChartImageArchives(ENVOYS, directory.path), nodes);
      const labels = { "pod-security.kubernetes.io/enforce": level };
      await cluster.apply({ apiVersion: "v1", kind: "Namespace", metadata: { name: NAMESPACE, labels } });
      const step: ClusterFixture["step"] = async (title, of) => {
        if (!await t.step(title, of)) {
          const state = await describePods(cluster);
          throw new Error(`step "${title}" failed; skipping the remaining steps, which depend on it\n${state}`);
        }
      };
      await act({ cluster, directory, step });
    },
  });
}

/** Returns the list of the namespace's pods and the end of their logs, which are gone once the cluster has stopped. */
async function describePods(cluster: Cluster): Promise<string> {
  const read = async (...args: string[]) =>
    (await cluster.tryKubectl("-n", NAMESPACE, "--request-timeout=10s", ...args)).stdout;
  return await read("get", "pods") +
    await read("logs", "-l", "app.kubernetes.io/name", "--all-containers", "--prefix", "--ignore-errors", "--tail=15");
}
