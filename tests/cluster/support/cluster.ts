/**
 * Starts and stops a Kubernetes test cluster, and runs kubectl and helm against it.
 *
 * @module
 */
import { existsSync } from "node:fs";
import { join } from "node:path";
import { CLUSTER_PACKAGES, findMissingPackages } from "../../../tools/test/requirements.ts";
import { writeImageArchive } from "../../support/image.ts";
import { tempDir } from "../../support/tempdir.ts";
import {
  clusterDir,
  hasProgram,
  helmPath,
  installKubernetesOrSkipReason,
  kubectlPath,
  lastLine,
  nodeDir,
} from "./binaries.ts";

/** IP address of node1, which runs the control plane and the test traffic. */
export const NODE_ADDRESS = "10.99.0.1";
const NETNS = "/run/netns/epochd-cluster";
const decoder = new TextDecoder();

export interface CommandResult {
  readonly code: number;
  readonly stdout: string;
  readonly stderr: string;
}

/**
 * Returns why a cluster cannot run on this machine, or undefined if it can. Builds Kubernetes if needed, but installs
 * no packages.
 */
export async function clusterSkipReason(): Promise<string | undefined> {
  if (Deno.uid() !== 0) return "a cluster needs root";
  for (const program of ["unshare", "nsenter"]) {
    if (!await hasProgram(program)) return `a cluster needs ${program}`;
  }
  const missing = await findMissingPackages(CLUSTER_PACKAGES);
  if (missing.length > 0) return `a cluster needs Debian packages: apt-get install ${missing.join(" ")}`;
  const namespaces = await runWithClusterEnv("unshare", ["--mount", "--net", "--pid", "--fork", "true"]);
  if (namespaces.code !== 0) return `cannot create namespaces: ${namespaces.stderr.trim()}`;
  const binaries = await installKubernetesOrSkipReason();
  if (binaries !== undefined) return binaries;
  const pause = await new Deno.Command("bash", { args: [join(nodeDir, "pause.sh")], stdout: "null" }).output();
  return pause.success ? undefined : `pause.sh failed: ${lastLine(pause.stderr)}`;
}

/** The error for a command that exited with a non-zero code. Its message includes the command's output. */
export class CommandFailure extends Error {
  constructor(readonly command: string, readonly result: CommandResult) {
    super(`${command} exited with ${result.code}: ${result.stderr.trim() || result.stdout.trim()}`);
  }
}

export class Cluster implements AsyncDisposable {
  private constructor(private readonly lock: Deno.FsFile) {}

  /** Starts a cluster of 1 to 9 nodes, and loads the image archives and the pause image on each node. */
  static async up(archives: readonly string[], nodes = 1): Promise<Cluster> {
    await Deno.mkdir(clusterDir, { recursive: true });
    const lock = await Deno.open(join(clusterDir, "lock"), { create: true, write: true });
    // Only one cluster can run on a machine. The holder of this lock may clean up after an aborted run.
    await lock.lock(true);
    const cluster = new Cluster(lock);
    if (existsSync(join(clusterDir, "run/kept"))) {
      lock.close();
      throw new Error("the local cluster is up: run `make cluster-down` first");
    }
    try {
      await runNodeScript("down.sh");
      const size = { CLUSTER_NODES: `${nodes}` };
      await runNodeScript("pki.sh", [], size);
      await using directory = tempDir();
      const pause = directory.at("pause.tar");
      const files = [{ path: "/pause", from: join(clusterDir, "img/pause"), mode: 0o755 }];
      await writeImageArchive({ name: "localhost/pause:1", files, entrypoint: ["/pause"] }, pause);
      await runNodeScript("up.sh", [pause, ...archives], size);
      return cluster;
    } catch (error) {
      await cluster[Symbol.asyncDispose]();
      throw error;
    }
  }

  /** Leaves the cluster running after this process exits. Run down.sh to stop it. */
  async keepRunningAfterExit(): Promise<void> {
    await Deno.writeTextFile(join(clusterDir, "run/kept"), "");
    this.lock.close();
  }

  async loadImages(...archives: string[]): Promise<void> {
    await runNodeScript("load.sh", archives);
  }

  /** Runs a command in node1's network namespace. Does not throw on a non-zero exit code. */
  async runInNodeNetwork(command: string, args: readonly string[]): Promise<CommandResult> {
    return await runWithClusterEnv("nsenter", [`--net=${NETNS}`, command, ...args]);
  }

  /** Spawns a long-running command in node1's network namespace. */
  spawnInNodeNetwork(command: string, args: readonly string[]): Deno.ChildProcess {
    return new Deno.Command("nsenter", {
      args: [`--net=${NETNS}`, command, ...args],
      cwd: "/",
      env: buildClusterEnv(),
      stdin: "piped",
      stdout: "piped",
      stderr: "inherit",
    }).spawn();
  }

  async kubectl(...args: string[]): Promise<string> {
    return (await this.runOrThrow(kubectlPath, args)).stdout;
  }

  async tryKubectl(...args: string[]): Promise<CommandResult> {
    return await this.runInNodeNetwork(kubectlPath, args);
  }

  // deno-lint-ignore no-explicit-any
  async kubectlJson(...args: string[]): Promise<any> {
    return JSON.parse(await this.kubectl(...args, "-o", "json"));
  }

  /** Spawns kubectl to stream a watch request. It prints one JSON object per line until it is killed. */
  spawnKubectlWatch(path: string): Deno.ChildProcess {
    return this.spawnInNodeNetwork(kubectlPath, ["get", "--raw", path]);
  }

  async apply(manifest: unknown, namespace = "default"): Promise<void> {
    await this.kubectlWithInput(JSON.stringify(manifest), "-n", namespace, "apply", "-f", "-");
  }

  /** Runs kubectl with `input` on its stdin, and throws if it fails. */
  async kubectlWithInput(input: string, ...args: string[]): Promise<void> {
    const child = this.spawnInNodeNetwork(kubectlPath, args);
    const writer = child.stdin.getWriter();
    await writer.write(new TextEncoder().encode(input));
    await writer.close();
    const { success, stdout } = await child.output();
    if (!success) throw new Error(`kubectl ${args.join(" ")} failed: ${decoder.decode(stdout)}`);
  }

  /** Runs kubectl with a file as its stdin, like `kubectl ... < FILE`. */
  async kubectlWithStdinFile(path: string, ...args: string[]): Promise<CommandResult> {
    const child = this.spawnInNodeNetwork(kubectlPath, args);
    const file = await Deno.open(path);
    const [{ code, stdout }] = await Promise.all([
      child.output(),
      // Ignore write errors, because the command may exit early without reading all its input.
      file.readable.pipeTo(child.stdin).catch(() => {}),
    ]);
    // The child's stderr is inherited, so there is none to return.
    return { code, stdout: decoder.decode(stdout), stderr: "" };
  }

  /**
   * Simulates a network outage by suspending the API server with SIGSTOP while `act` runs. Its connections stay open.
   */
  async withApiServerPaused(act: () => Promise<void>): Promise<void> {
    const pid = Number(await Deno.readTextFile(join(clusterDir, "run/apiserver.pid")));
    Deno.kill(pid, "SIGSTOP");
    try {
      await act();
    } finally {
      // The parent process, nsenter, stops itself when its child stops, so resume it too.
      const [, parent] = /^PPid:\s+(\d+)$/m.exec(await Deno.readTextFile(`/proc/${pid}/status`))!;
      Deno.kill(Number(parent), "SIGCONT");
      Deno.kill(pid, "SIGCONT");
    }
  }

  async helm(...args: string[]): Promise<string> {
    return (await this.runOrThrow(helmPath, args)).stdout;
  }

  async tryHelm(...args: string[]): Promise<CommandResult> {
    return await this.runInNodeNetwork(helmPath, args);
  }

  async [Symbol.asyncDispose](): Promise<void> {
    try {
      await runNodeScript("down.sh");
    } finally {
      this.lock.close();
    }
  }

  private async runOrThrow(command: string, args: readonly string[]): Promise<CommandResult> {
    const result = await this.runInNodeNetwork(command, args);
    if (result.code !== 0) throw new CommandFailure(`${command} ${args.join(" ")}`, result);
    return result;
  }
}

function buildClusterEnv(): Record<string, string> {
  const helm = join(clusterDir, "run/helm");
  return {
    CLUSTER_DIR: clusterDir,
    PATH: `${join(clusterDir, "bin")}:${Deno.env.get("PATH")}`,
    KUBECONFIG: join(clusterDir, "admin.conf"),
    HELM_CACHE_HOME: `${helm}/cache`,
    HELM_CONFIG_HOME: `${helm}/config`,
    HELM_DATA_HOME: `${helm}/data`,
    NO_PROXY: "*",
    // With WebSockets, `kubectl exec` lost the end of a 100 MB push and its exit code on a busy machine (1.34.4, "close
    // 1006").
    KUBECTL_REMOTE_COMMAND_WEBSOCKETS: "false",
  };
}

async function runNodeScript(
  name: string,
  args: readonly string[] = [],
  env: Record<string, string> = {},
): Promise<void> {
  const result = await runWithClusterEnv("bash", [join(nodeDir, name), ...args], env);
  if (result.code !== 0) throw new CommandFailure(name, result);
}

async function runWithClusterEnv(
  command: string,
  args: readonly string[],
  env: Record<string, string> = {},
): Promise<CommandResult> {
  const child = new Deno.Command(command, {
    args: [...args],
    cwd: "/",
    env: { ...buildClusterEnv(), ...env },
    stdin: "null",
  });
  const { code, stdout, stderr } = await child.output();
  return { code, stdout: decoder.decode(stdout), stderr: decoder.decode(stderr) };
}
