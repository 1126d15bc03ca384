/**
 * Fixture for `epochd upgrade` tests: an installed epochd, a second version, and the supervisors they start.
 *
 * @module
 */

import { readFile } from "node:fs/promises";
import { join } from "node:path";
import { version } from "../../lib/base/version.ts";
import { compile, distDir } from "../../tools/compile.ts";
import { type BootstrapOptions, writeBootstrap } from "../support/envoy/bootstrap.ts";
import { envoyPath } from "../support/envoy/envoys.ts";
import { type CommandResult, type Epochd, type EpochdOptions, startEpochd } from "../support/epochd.ts";
import { freePorts } from "../support/ports.ts";
import { isAlive, processesWithArgument } from "../support/system/procfs.ts";
import { type TempDir, tempDir } from "../support/tempdir.ts";
import { startTraffic, type Traffic, type TrafficOptions } from "../support/traffic/traffic.ts";
import { until } from "../support/until.ts";
import { startUpstream } from "../support/traffic/upstream.ts";

/** A different version string of the same length as the real one. */
export const OTHER_VERSION = `${version.slice(0, -1)}${version.endsWith("9") ? "8" : "9"}`;
const LIBRARY = "libgcc_s.so.1";

/** Writes a copy of the compiled epochd with its version string patched to `OTHER_VERSION`, and returns `to`. */
export async function copyEpochdWithPatchedVersion(to: string): Promise<string> {
  const bytes = await readFile(join(distDir, "epochd"));
  // Search the bytes, and from the end, where the bundle is. Decoding 90 MB as text blocked this process, and with it
  // the test's traffic, for over ten seconds on a busy machine.
  const at = bytes.lastIndexOf(`version = "${version}";`);
  if (at < 0) throw new Error("the version string was not found in the executable");
  bytes.write(`version = "${OTHER_VERSION}";`, at);
  await Deno.writeFile(to, bytes, { mode: 0o755 });
  return to;
}

export interface UpgradeFixture extends AsyncDisposable {
  readonly directory: TempDir;
  readonly installed: string;
  readonly previous: string;
  /** Path of the epochd binary with `OTHER_VERSION`, outside the install directory. */
  readonly other: string;
  readonly bootstrapPath: string;
  readonly listenPort: number;
  readonly adminPort: number;
  /** Rewrites the bootstrap with `changes` applied to the fixture's initial options. */
  editBootstrap(changes: Partial<BootstrapOptions>): void;
  start(options?: Partial<EpochdOptions>): Promise<Epochd>;
  startTraffic(options?: Partial<TrafficOptions>): Traffic;
  upgrade(to: string, ...args: string[]): Promise<CommandResult>;
  /** Returns the pids of this fixture's running supervisors. */
  findSupervisors(): number[];
  /** Waits until the old supervisors have drained their epochs and exited. */
  waitForOneSupervisor(): Promise<unknown>;
  /** Sends SIGTERM to every supervisor and waits for them to exit. */
  stop(): Promise<void>;
}

export interface Status {
  readonly pid: number;
  readonly version: string;
  readonly executable?: string;
  readonly upgrade?: { readonly phase: string; readonly detail?: string; readonly pid: number };
  readonly services: Readonly<Record<string, { readonly phase: string; readonly ready: boolean }>>;
}

export async function fetchStatus(epochd: Epochd): Promise<Status> {
  return await epochd.status() as Status;
}

/** Files in the install directory before an upgrade. */
export const INSTALLED: readonly string[] = ["epochd", "epochd-relay", LIBRARY];

export async function createUpgradeFixture(changes: Partial<BootstrapOptions> = {}): Promise<UpgradeFixture> {
  await compile();
  const directory = tempDir();
  const [installed, other] = [directory.at("bin/epochd"), directory.at("new/epochd")];
  for (const dir of ["bin", "new"]) {
    await Deno.mkdir(directory.at(dir));
    await Deno.copyFile(join(distDir, LIBRARY), directory.at(dir, LIBRARY));
  }
  for (const name of INSTALLED) await Deno.copyFile(join(distDir, name), directory.at("bin", name));
  await copyEpochdWithPatchedVersion(other);
  const [listenPort, adminPort, upstreamPort] = freePorts(3) as [number, number, number];
  const upstream = startUpstream(upstreamPort);
  const bootstrapPath = directory.at("envoy.yaml");
  const edit = (more: Partial<BootstrapOptions>) =>
    void writeBootstrap(bootstrapPath, { listenPort, adminPort, upstreamPort, ...changes, ...more });
  edit({});
  const started: Epochd[] = [];
  const traffics: Traffic[] = [];
  const apiSocket = directory.at("run/api.sock");
  const findSupervisors = () => processesWithArgument("--api-socket", apiSocket).filter(isRunningSupervisor);
  const stop = async () => {
    for (const pid of findSupervisors()) signalIfRunning(pid, "SIGTERM");
    await until("every supervisor has exited", () => findSupervisors().length === 0);
  };
  return {
    directory,
    installed,
    previous: `${installed}.previous`,
    other,
    bootstrapPath,
    listenPort,
    adminPort,
    editBootstrap: edit,
    findSupervisors,
    waitForOneSupervisor: () => until("one supervisor is left", () => findSupervisors().length === 1),
    stop,
    async start(options = {}) {
      const epochd = startEpochd({
        program: [installed],
        envoyPath: envoyPath(),
        bootstrapPath,
        directory,
        extraArguments: ["--cross-pod"],
        ...options,
      });
      started.push(epochd);
      await epochd.waitForEvent("ready_changed", ({ ready }) => ready === true);
      await epochd.waitForEvent("api_listening");
      return epochd;
    },
    startTraffic(options = {}) {
      const traffic = startTraffic({ port: listenPort, ...options });
      traffics.push(traffic);
      return traffic;
    },
    async upgrade(to, ...args) {
      const { code, stdout, stderr } = await new Deno.Command(installed, {
        args: ["upgrade", "--to", to, "--api-socket", apiSocket, ...args],
        stdin: "null",
      }).output();
      const decoder = new TextDecoder();
      return { code, stdout: decoder.decode(stdout), stderr: decoder.decode(stderr) };
    },
    async [Symbol.asyncDispose]() {
      for (const traffic of traffics) await traffic.stop();
      await stop().catch(() => {
        for (const pid of findSupervisors()) signalIfRunning(pid, "SIGKILL");
      });
      for (const epochd of started) await epochd[Symbol.asyncDispose]();
      await upstream[Symbol.asyncDispose]();
      await directory[Symbol.asyncDispose]();
    },
  };
}

function signalIfRunning(pid: number, signal: Deno.Signal): void {
  try {
    Deno.kill(pid, signal);
  } catch {
    // An old supervisor exits by itself once its epochs have drained.
  }
}

/**
 * Returns true for a live `epochd run` process. CLI commands and the wrapper shell of a starting supervisor have the
 * same --api-socket argument and must be excluded.
 */
function isRunningSupervisor(pid: number): boolean {
  if (!isAlive(pid)) return false;
  try {
    const args = Deno.readTextFileSync(`/proc/${pid}/cmdline`).split("\0");
    return args.includes("run") && args[0] !== "/bin/sh";
  } catch {
    return false;
  }
}
