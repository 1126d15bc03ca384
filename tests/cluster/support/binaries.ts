/**
 * Locates the helm and Kubernetes binaries that the tests use, and installs them if necessary.
 *
 * @module
 */
import { existsSync } from "node:fs";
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

/** Programs from conda-forge that only some tests need. Debian's Prometheus cannot discover pods. */
const EXTRA_PROGRAMS = {
  helm4: { spec: "kubernetes-helm=4.2.0", file: "helm" },
  prometheus: { spec: "prometheus=2.34.0", file: "prometheus" },
} as const;

/** Installs a program if it is missing, and returns its path. Call it while a cluster is up, whose lock protects it. */
export async function installProgram(name: keyof typeof EXTRA_PROGRAMS): Promise<string> {
  const { spec, file } = EXTRA_PROGRAMS[name];
  const prefix = join(clusterDir, spec.replace("=", "-"));
  const path = join(prefix, "bin", file);
  if (existsSync(path)) return path;
  const { success, stderr } = await new Deno.Command("micromamba", {
    args: ["create", "--quiet", "--yes", "--prefix", prefix, "--override-channels", "--channel", "conda-forge", spec],
    signal: AbortSignal.timeout(INSTALL_TIMEOUT_MS),
  }).output();
  if (!success) throw new Error(`cannot install ${spec}: ${lastLine(stderr)}`);
  return path;
}

export async function hasProgram(program: string): Promise<boolean> {
  const { success } = await new Deno.Command("sh", { args: ["-c", `command -v ${program}`], stdout: "null" }).output();
  return success;
}

export function lastLine(bytes: Uint8Array): string {
  return new TextDecoder().decode(bytes).trim().split("\n").at(-1) ?? "";
}
