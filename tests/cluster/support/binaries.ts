/**
 * Locates the helm and Kubernetes binaries that the tests use, and builds them if necessary.
 *
 * @module
 */
import { existsSync } from "node:fs";
import { join } from "node:path";
import { GO_BUILD_TIMEOUT_MS } from "../../support/system/go.ts";

export const nodeDir: string = join(import.meta.dirname!, "../node");
export const clusterDir: string = Deno.env.get("CLUSTER_DIR") ??
  join(Deno.env.get("XDG_CACHE_HOME") ?? join(Deno.env.get("HOME") ?? "/root", ".cache"), "epochd-cluster");

export const helmPath: string = join(clusterDir, "bin/helm");
export const kubectlPath: string = join(clusterDir, "bin/kubectl");

/**
 * Builds helm and Kubernetes if they are missing or outdated. Returns the reason to skip the tests if that is
 * impossible.
 */
export async function buildKubernetesOrSkipReason(): Promise<string | undefined> {
  if (Deno.build.os !== "linux") return "Linux is needed";
  if (!await hasProgram("go") && !existsSync(kubectlPath)) return "Go is needed to build helm and Kubernetes";
  if (!await hasProgram("go")) return undefined;
  if (!existsSync(kubectlPath)) {
    const text = "building helm and Kubernetes from Go modules, which takes minutes the first time\n";
    Deno.stderr.writeSync(new TextEncoder().encode(text));
  }
  const { success, stderr } = await new Deno.Command("bash", {
    args: [join(nodeDir, "build.sh")],
    stdin: "null",
    stdout: "null",
    stderr: "piped",
    signal: AbortSignal.timeout(GO_BUILD_TIMEOUT_MS),
  }).output();
  return success ? undefined : `cannot build helm and Kubernetes: ${lastLine(stderr)}`;
}

export async function hasProgram(program: string): Promise<boolean> {
  const { success } = await new Deno.Command("sh", { args: ["-c", `command -v ${program}`], stdout: "null" }).output();
  return success;
}

export function lastLine(bytes: Uint8Array): string {
  return new TextDecoder().decode(bytes).trim().split("\n").at(-1) ?? "";
}
