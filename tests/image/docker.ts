/**
 * Runs a private Docker daemon for a test, with its own data directory and socket, and no bridge or firewall rules.
 *
 * @module
 */
import { findMissingPackages } from "../../tools/test/requirements.ts";
import { type TempDir, tempDir } from "../support/tempdir.ts";
import { until, within } from "../support/until.ts";

const decoder = new TextDecoder();

export interface CommandOutput {
  readonly code: number;
  readonly stdout: string;
  readonly stderr: string;
}

/** Returns why no Docker daemon can run on this machine, or undefined if one can. */
export async function dockerSkipReason(): Promise<string | undefined> {
  if (Deno.uid() !== 0) return "a Docker daemon needs root";
  const namespaces = await runAndCapture("unshare", ["--mount", "--pid", "--net", "--fork", "true"]);
  if (namespaces.code !== 0) return `cannot create namespaces: ${namespaces.stderr.trim()}`;
  const missing = await findMissingPackages(["docker.io", "busybox-static"]);
  return missing.length === 0 ? undefined : `missing Debian packages: ${missing.join(" ")}`;
}

export class Docker implements AsyncDisposable {
  private constructor(
    private readonly directory: TempDir,
    private readonly daemon: Deno.ChildProcess,
    private readonly log: Promise<string>,
  ) {}

  static async start(): Promise<Docker> {
    const directory = tempDir();
    // Run dockerd in its own mount namespace, because it leaves a mount behind.
    const daemon = new Deno.Command("unshare", {
      args: [
        ...["--mount", "/usr/sbin/dockerd"],
        ...["--data-root", directory.at("data"), "--exec-root", directory.at("exec"), "--pidfile", directory.at("pid")],
        ...["--host", `unix://${directory.at("docker.sock")}`, "--bridge", "none"],
        ...["--iptables=false", "--ip6tables=false", "--ip-forward=false", "--ip-masq=false", "--log-level", "warn"],
      ],
      stdin: "null",
      stdout: "null",
      stderr: "piped",
      // Detach dockerd so that Ctrl-C reaches only the test, since dockerd has namespaces and cgroups to clean up.
      detached: true,
    }).spawn();
    const log = new Response(daemon.stderr).text();
    const docker = new Docker(directory, daemon, log);
    try {
      await until("the Docker daemon responds", async () => (await docker.tryCommand("version")).code === 0);
      return docker;
    } catch (error) {
      await docker[Symbol.asyncDispose]();
      throw new Error(`${error}\n${await log}`);
    }
  }

  /** The directory for the Docker client's configuration and plugins. */
  get configDir(): string {
    return this.directory.at("config");
  }

  async tryCommand(...args: string[]): Promise<CommandOutput> {
    return await runAndCapture("/usr/bin/docker", args, this.#environment());
  }

  /** Runs a shell command line with the Docker client pointed at this daemon. */
  async shell(line: string, cwd: string, env: Readonly<Record<string, string>> = {}): Promise<CommandOutput> {
    // Put Debian's Docker client first, in case another one is on the PATH.
    const path = `/usr/bin:${Deno.env.get("PATH") ?? "/bin"}`;
    return await runAndCapture("sh", ["-c", line], { ...this.#environment(), PATH: path, ...env }, cwd);
  }

  #environment(): Record<string, string> {
    return {
      DOCKER_HOST: `unix://${this.directory.at("docker.sock")}`,
      DOCKER_CONFIG: this.configDir,
      // Build with BuildKit, as users do. Debian's daemon and client both support it.
      DOCKER_BUILDKIT: "1",
      BUILDKIT_PROGRESS: "plain",
    };
  }

  async commandOrThrow(...args: string[]): Promise<string> {
    const { code, stdout, stderr } = await this.tryCommand(...args);
    if (code !== 0) throw new Error(`docker ${args.join(" ")} exited with code ${code}: ${stderr || stdout}`);
    return stdout;
  }

  async [Symbol.asyncDispose](): Promise<void> {
    const containers = (await this.tryCommand("ps", "--all", "--quiet")).stdout.split("\n").filter((id) => id !== "");
    if (containers.length > 0) await this.tryCommand("rm", "--force", ...containers);
    // Remove the networks, or their bridges would outlive the daemon.
    await this.tryCommand("network", "prune", "--force");
    this.daemon.kill("SIGTERM");
    await within("the Docker daemon exits", this.daemon.status).catch(() => this.daemon.kill("SIGKILL"));
    await this.log;
    await this.directory[Symbol.asyncDispose]();
  }
}

async function runAndCapture(
  command: string,
  args: readonly string[],
  env: Record<string, string> = {},
  cwd = "/",
): Promise<CommandOutput> {
  const { code, stdout, stderr } = await new Deno.Command(command, { args: [...args], env, cwd, stdin: "null" })
    .output();
  return { code, stdout: decoder.decode(stdout), stderr: decoder.decode(stderr) };
}
