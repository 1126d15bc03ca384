/**
 * Describes the requirements of test suites, and finds and installs missing Debian packages.
 *
 * @module
 */
import { captureStdout, run } from "../run.ts";

export interface Requirements {
  /** The suite needs root. The runner skips it for any other user. */
  readonly root?: true;
  readonly go?: true;
  /** The suite needs helm and Kubernetes, which the runner installs with micromamba into the user's cache folder. */
  readonly kubernetes?: true;
  /** The suite needs the HTTP/3 client aioquic, which the runner installs into .tools/. */
  readonly http3?: true;
  /** Names of Debian packages. */
  readonly packages?: readonly string[];
}

/** The Debian packages needed to run a node of the test cluster. */
export const CLUSTER_PACKAGES: readonly string[] = [
  "containerd",
  "containernetworking-plugins",
  "curl",
  "gcc",
  "iproute2",
  "iptables",
  "libc6-dev",
  "openssl",
  "procps",
  "runc",
];

/** Returns the packages that dpkg does not list as installed. Without dpkg, that is all of them. */
export async function findMissingPackages(packages: readonly string[]): Promise<readonly string[]> {
  if (packages.length === 0) return [];
  const listed = await captureStdout("dpkg-query", [
    "--show",
    "--showformat=${Package} ${db:Status-Status}\n",
    ...packages,
  ]);
  const lines = listed.split("\n");
  return packages.filter((name) => !lines.includes(`${name} installed`));
}

/**
 * Installs Debian packages with apt-get, which needs root.
 *
 * @throws With apt-get's error output.
 */
export async function installPackages(packages: readonly string[]): Promise<void> {
  const aptGet = (...args: string[]) =>
    run("apt-get", ["-qq", "-o", "DPkg::Lock::Timeout=300", ...args], { env: { DEBIAN_FRONTEND: "noninteractive" } });
  await aptGet("update");
  // Since Debian 13 the Docker client is a separate package.
  const needsClient = packages.includes("docker.io") && await captureStdout("apt-cache", ["show", "docker-cli"]) !== "";
  await aptGet("install", "--yes", "--no-install-recommends", ...packages, ...(needsClient ? ["docker-cli"] : []));
}
