/**
 * Locates the helm and Kubernetes binaries that the tests use, and installs them if necessary.
 *
 * @module
 */
import { join } from "node:path";

const INSTALL_TIMEOUT_MS = 15 * 60_000;

export const nodeDir: string = join(import.meta.dirname!, "../node");
export const clusterDir: string = Deno.env.get("CLUSTER_DIR") ??
  join(Deno.env.get("XDG_CACHE_HOME") ?? join(Deno.env.get("HOME") ?? "/root", ".cache"), "epochd-cluster");

export const helmPath: string = join(clusterDir, "bin/helm");
export const kubectlPath: string = join(clusterDir, "bin/kubectl");

/**
 * Installs helm and Kubernetes if they are missing or outdated. Returns the reason to skip the tests if that is
 * impossible.
 */
export async function installKubernetesOrSkipReason(): Promise<string | undefined> {
  if (Deno.build.os !== "linux") return "Linux is needed";
  const { success, stderr } = await new Deno.Command("bash", {
    args: [join(nodeDir, "install.sh")],
    stdin: "null",
    stdout: "null",
    stderr: "piped",
    signal: AbortSignal.timeout(INSTALL_TIMEOUT_MS),
  }).output();
  return success ? undefined : `cannot install helm and Kubernetes: ${lastLine(stderr)}`;
}

export async function hasProgram(program: string): Promise<boolean> {
  const { success } = await new Deno.Command("sh", { args: ["-c", `command -v ${program}`], stdout: "null" }).output();
  return success;
}

export function lastLine(bytes: Uint8Array): string {
  return new TextDecoder().decode(bytes).trim().split("\n").at(-1) ?? "";
}
