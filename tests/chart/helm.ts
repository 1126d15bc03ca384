/**
 * Runs helm on the project's chart, without a cluster, and compares output with golden files.
 *
 * @module
 */
import assert from "node:assert/strict";
import { join } from "node:path";
import { projectDir } from "../../tools/toolchain.ts";
import { helmPath, installKubernetesOrSkipReason } from "../cluster/support/binaries.ts";

export const chartDir: string = join(projectDir, "charts/epochd");
export const helmSkipReason: string | undefined = await installKubernetesOrSkipReason();

export interface HelmResult {
  readonly code: number;
  readonly stdout: string;
  readonly stderr: string;
}

export async function runHelm(...args: string[]): Promise<HelmResult> {
  const nowhere = "/nonexistent";
  const { code, stdout, stderr } = await new Deno.Command(helmPath, {
    args,
    env: { HELM_CACHE_HOME: nowhere, HELM_CONFIG_HOME: nowhere, HELM_DATA_HOME: nowhere, KUBECONFIG: nowhere },
    stdin: "null",
  }).output();
  const decoder = new TextDecoder();
  return { code, stdout: decoder.decode(stdout), stderr: decoder.decode(stderr) };
}

/** Renders the chart as release `edge` in namespace `gateways`, without hooks unless `args` has `--no-hooks=false`. */
export async function renderChart(...args: string[]): Promise<HelmResult> {
  return await runHelm("template", "edge", chartDir, "--namespace", "gateways", "--no-hooks", ...args);
}

/** Asserts that `actual` equals the content of a golden file. With UPDATE=1 it rewrites the file instead. */
export async function assertGolden(path: string, actual: string): Promise<void> {
  if (Deno.env.get("UPDATE") === "1") {
    await Deno.writeTextFile(path, actual);
    return;
  }
  const recorded = await Deno.readTextFile(path).catch(() => "");
  assert.equal(actual, recorded, `${path} differs: review the difference, then update the file with UPDATE=1`);
}
