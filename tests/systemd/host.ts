/**
 * Runs a real systemd as PID 1 in its own namespaces, with epochd's unit installed as docs/guides/node.md describes.
 * The network and /dev/shm are shared with the test.
 *
 * @module
 */

import { copyFile, mkdir } from "node:fs/promises";
import { basename, join } from "node:path";
import { programFiles } from "../../lib/install/manifest.ts";
import { compile, distDir } from "../../tools/compile.ts";
import { projectDir } from "../../tools/toolchain.ts";
import { freeBaseId, listHotRestartSockets, removeSharedMemory } from "../support/envoy/base_ids.ts";
import { type BootstrapOptions, bootstrapText } from "../support/envoy/bootstrap.ts";
import { envoyPath } from "../support/envoy/envoys.ts";
import type { CommandResult } from "../support/epochd.ts";
import { childrenOf, isAlive } from "../support/system/procfs.ts";
import { type TempDir, tempDir } from "../support/tempdir.ts";
import { until } from "../support/until.ts";

const NAMESPACES = ["--pid", "--mount", "--cgroup", "--ipc", "--uts"];
const SYSTEMD = "/lib/systemd/systemd";
export const unitDir: string = join(projectDir, "deploy/systemd");

/** Returns why a private systemd cannot run on this machine, or undefined if it can. */
export function systemdSkipReason(): string | undefined {
  if (Deno.uid() !== 0) return "needs root";
  try {
    Deno.statSync(SYSTEMD);
    const { success } = new Deno.Command("unshare", { args: [...NAMESPACES, "--fork", "true"], stderr: "null" })
      .outputSync();
    return success ? undefined : "cannot create namespaces";
  } catch {
    return "no systemd on this machine";
  }
}

export interface HostOptions {
  readonly bootstrap: BootstrapOptions;
}

export interface Host extends SystemdInstance {
  /** Path at which the test can edit the bootstrap that epochd reads inside the namespaces. */
  readonly bootstrapPath: string;
}

export interface SystemdInstance extends AsyncDisposable {
  readonly directory: TempDir;
  run(...command: readonly string[]): Promise<CommandResult>;
  /** Returns one property of the epochd unit from `systemctl show`. */
  show(property: string): Promise<string>;
  /** Returns the output of epochd and its Envoys. */
  log(): string;
  /** Returns the PIDs, in the test's namespace, of the processes with this name that run under the test systemd. */
  pids(name: string): number[];
}

export async function startSystemdHost({ bootstrap }: HostOptions): Promise<Host> {
  await compile();
  const directory = tempDir();
  // The unit's user must be able to reach the executables in this directory.
  await Deno.chmod(directory.path, 0o755);
  const baseId = freeBaseId();
  await writeHostFiles(directory, baseId, bootstrap);
  const booted = await bootSystemd(join(projectDir, "tests/systemd/host.sh"), directory, baseId);
  return { ...booted, bootstrapPath: directory.at("etc-copy/envoy/envoy.yaml") };
}

/**
 * Runs `script DIRECTORY` in new namespaces, where it must exec systemd. Disposing the result also deletes the
 * directory.
 */
export async function bootSystemd(script: string, directory: TempDir, baseId: number): Promise<SystemdInstance> {
  const cgroup = createCgroup(basename(directory.path));
  const unshare = ["unshare", ...NAMESPACES, "--fork", "--kill-child=SIGKILL", script, directory.path];
  const child = new Deno.Command("sh", {
    args: ["-ec", 'echo $$ > "$0/cgroup.procs"; exec "$@"', cgroup, ...unshare],
    stdin: "null",
    stdout: "null",
    stderr: "piped",
  }).spawn();
  let bootLog = "";
  const read = (async () => {
    for await (const text of child.stderr.pipeThrough(new TextDecoderStream())) bootLog += text;
  })();
  const init = () => childrenOf(child.pid)[0]?.pid;
  const run = async (...command: readonly string[]) => {
    const args = ["--target", String(init()), ...NAMESPACES, "--net", "--", ...command];
    const { code, stdout, stderr } = await new Deno.Command("nsenter", { args, stdin: "null" }).output();
    const decoder = new TextDecoder();
    return { code, stdout: decoder.decode(stdout), stderr: decoder.decode(stderr) };
  };
  const host: SystemdInstance = {
    directory,
    run,
    show: async (property) => (await run("systemctl", "show", "epochd", "--value", "-p", property)).stdout.trim(),
    log: () => Deno.readTextFileSync(directory.at("epochd.log")),
    pids: (name) => listDescendants(init()).filter((pid) => readProcessName(pid) === name),
    async [Symbol.asyncDispose]() {
      await run("systemctl", "stop", "epochd").catch(() => {});
      const pid = init();
      // Killing PID 1 kills every process in its namespace.
      if (pid !== undefined) Deno.kill(pid, "SIGKILL");
      await child.status;
      await read;
      await until("systemd's cgroups are removed", async () => {
        return (await new Deno.Command("find", { args: [cgroup, "-type", "d", "-delete"] }).output()).success;
      });
      await until(`the sockets of base id ${baseId} are gone`, () => listHotRestartSockets(baseId).length === 0);
      removeSharedMemory(baseId);
      await directory[Symbol.asyncDispose]();
    },
  };
  try {
    await until("systemd has started", async () => (await run("systemctl", "is-active", "idle.target")).code === 0);
  } catch (error) {
    await host[Symbol.asyncDispose]();
    throw new Error(`systemd did not come up: ${bootLog}`, { cause: error });
  }
  return host;
}

/**
 * Creates a root cgroup for one systemd, and returns its path. Two that run at the same time would otherwise share
 * system.slice/epochd.service, and kill each other's processes.
 */
function createCgroup(name: string): string {
  const mounts = Deno.readTextFileSync("/proc/mounts");
  const [, root] = /^\S+ (\S+) cgroup2 /m.exec(mounts) ?? /^\S+ (\S+) cgroup \S*name=systemd/m.exec(mounts) ?? [];
  if (root === undefined) throw new Error("no cgroup hierarchy for systemd is mounted");
  Deno.mkdirSync(join(root, name));
  return join(root, name);
}

/** Writes the units that tests/packages/host.sh needs in order to run epochd.service without any other unit. */
export function writeOverlayUnits(directory: TempDir): void {
  Deno.mkdirSync(directory.at("put/etc/systemd/system/epochd.service.d"), { recursive: true });
  directory.write("put/etc/systemd/system/idle.target", "[Unit]\nDefaultDependencies=no\n");
  directory.write(
    "put/etc/systemd/system/epochd.service.d/10-host.conf",
    "[Unit]\nDefaultDependencies=no\nWants=\nAfter=\n[Service]\nStandardOutput=null\nStandardError=null\n",
  );
}

async function writeHostFiles(
  dir: TempDir,
  baseId: number,
  bootstrap: BootstrapOptions,
): Promise<void> {
  for (const path of ["units/epochd.service.d", "bin", "new", "etc/epochd", "etc/envoy", "etc/sysusers.d"]) {
    await mkdir(dir.at(path), { recursive: true, mode: 0o755 });
  }
  await copyFile(join(unitDir, "epochd.service"), dir.at("units/epochd.service"));
  await copyFile(join(unitDir, "epochd.sysusers.conf"), dir.at("etc/sysusers.d/epochd.conf"));
  for (const name of programFiles) await copyFile(join(distDir, name), dir.at("bin", name));
  await copyFile(envoyPath(), dir.at("bin/envoy"));
  dir.write("units/idle.target", "[Unit]\nDefaultDependencies=no\n");
  // Drop the unit's dependencies and log to a file, because no other unit runs here, not even journald.
  const here = ["[Unit]", "DefaultDependencies=no", "Wants=", "After=", "[Service]"];
  const output = ["Output", "Error"].map((stream) => `Standard${stream}=append:${dir.at("epochd.log")}`);
  dir.write("units/epochd.service.d/10-host.conf", `${[...here, ...output].join("\n")}\n`);
  const example = await Deno.readTextFile(join(unitDir, "epochd.yaml"));
  const settings = ["drain_time: 2s", "concurrency: 1", "watch_config: false"];
  dir.write(
    "etc/epochd/epochd.yaml",
    example.replace("base_id: 1", `base_id: ${baseId}`).replace("watch_binary: true", settings.join("\n    ")),
  );
  dir.write("etc/envoy/envoy.yaml", bootstrapText(bootstrap));
}

function listDescendants(pid: number | undefined): number[] {
  if (pid === undefined || !isAlive(pid)) return [];
  return childrenOf(pid).flatMap((child) => [child.pid, ...listDescendants(child.pid)]);
}

function readProcessName(pid: number): string {
  try {
    return Deno.readTextFileSync(`/proc/${pid}/comm`).trim();
  } catch {
    return "";
  }
}
