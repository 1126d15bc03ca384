/**
 * Starts the supervisor under test: epochd, or another supervisor given by its command line.
 *
 * @module
 */
import { type Epochd, type Program, runEpochd, startEpochd } from "../../tests/support/epochd.ts";
import { isAlive } from "../../tests/support/system/procfs.ts";
import { type TempDir, tempDir } from "../../tests/support/tempdir.ts";
import type { DrainTimes } from "./results/envoy_limitations.ts";
import { findEnvoyPids } from "./observer.ts";
import { expandOtherSupervisorCommand } from "./peer_command.ts";
import type { MeterFixture } from "./fixture.ts";

/** A running supervisor. Disposing of it terminates the supervisor and every Envoy with its base id. */
export interface RunningSupervisor extends AsyncDisposable {
  signal(signal: Deno.Signal): void;
  readonly exit: Promise<unknown>;
  /** Returns the supervisor's exit status and last log lines, or undefined while it is running. */
  readonly exitReason: () => string | undefined;
}

export interface SupervisorUnderTest {
  readonly name: string;
  /** Short identifier of the supervisor in reports and file names. */
  readonly key: string;
  start(fixture: MeterFixture, bounds: DrainTimes): RunningSupervisor;
}

export async function epochdUnderTest(program: Program): Promise<SupervisorUnderTest> {
  const name = (await runEpochd(["--version"], program)).stdout.trim();
  return {
    name,
    key: "epochd",
    start: (fixture, bounds) =>
      toRunningSupervisor(startEpochdInstance(fixture, bounds, program, fixture.directory, ["--no-watch-config"])),
  };
}

/**
 * Starts an epochd in cross-pod mode. All such instances share a state directory and base id, like pods on one node.
 */
export function startEpochdAsSimulatedPod(
  fixture: MeterFixture,
  bounds: DrainTimes,
  program: Program,
): RunningSupervisor & { readonly log: Epochd["log"] } {
  const directory = tempDir();
  const state = fixture.directory.at("state");
  const flags = ["--cross-pod", "--state-dir", state, "--when-superseded", "wait", "--no-watch-config"];
  const epochd = startEpochdInstance(fixture, bounds, program, directory, flags);
  const supervised = toRunningSupervisor(epochd);
  return {
    ...supervised,
    log: epochd.log,
    async [Symbol.asyncDispose]() {
      await supervised[Symbol.asyncDispose]();
      await directory[Symbol.asyncDispose]();
    },
  };
}

function startEpochdInstance(
  fixture: MeterFixture,
  bounds: DrainTimes,
  program: Program,
  directory: TempDir,
  flags: string[],
): Epochd {
  return startEpochd({
    envoyPath: fixture.envoyPath,
    bootstrapPath: fixture.bootstrapPath,
    baseId: fixture.baseId,
    directory,
    program,
    // Use the default concurrency, as the `--peer` supervisor does, so that the results are comparable.
    concurrency: "default",
    ...bounds,
    extraArguments: flags,
  });
}

function toRunningSupervisor(epochd: Epochd): RunningSupervisor {
  let reason: string | undefined;
  epochd.exit.then(({ code }) => reason = `exit code ${code}\n${epochd.log.tail(20)}`);
  return {
    signal: (signal) => epochd.signal(signal),
    exit: epochd.exit,
    exitReason: () => reason,
    [Symbol.asyncDispose]: () => epochd[Symbol.asyncDispose](),
  };
}

/** Describes the supervisor that `command` starts. See peer_command.ts for the placeholders that it may contain. */
export function otherSupervisorUnderTest(command: string): SupervisorUnderTest {
  return {
    name: "peer",
    key: "peer",
    start(fixture, bounds) {
      const { baseId, envoyPath, bootstrapPath } = fixture;
      const { line, environment } = expandOtherSupervisorCommand(command, {
        baseId,
        envoyPath,
        bootstrapPath,
        ...bounds,
      });
      const log = fixture.directory.at("peer.log");
      // Use `exec` so that signals reach the supervisor rather than the shell. Log to a file, because a pipe could
      // block.
      const child = new Deno.Command("/bin/sh", {
        args: ["-c", `exec ${line} >>"$METER_LOG" 2>&1`],
        env: { ...environment, METER_LOG: log },
        stdin: "null",
        stdout: "null",
        stderr: "null",
        detached: true,
      }).spawn();
      let reason: string | undefined;
      const exit = child.status.then(({ code, signal }) => {
        const tail = Deno.readTextFileSync(log).trimEnd().split("\n").slice(-10).join("\n");
        reason = `${signal ?? `exit code ${code}`}\n${tail}`;
      });
      const signal = (name: Deno.Signal) => {
        if (reason === undefined) child.kill(name);
      };
      return {
        signal,
        exit,
        exitReason: () => reason,
        async [Symbol.asyncDispose]() {
          signal("SIGTERM");
          const timer = setTimeout(() => signal("SIGKILL"), 10_000);
          await exit;
          clearTimeout(timer);
          await killLeftoverEnvoys(fixture.baseId);
        },
      };
    },
  };
}

/** Waits for Envoys that another supervisor left behind to exit, and kills them after 2 s. */
async function killLeftoverEnvoys(baseId: number): Promise<void> {
  for (let polls = 0; polls < 200; polls++) {
    const left = findEnvoyPids(baseId).filter(isAlive);
    if (left.length === 0) return;
    // Wait first, because they may already be exiting on a signal from the supervisor.
    if (polls > 40) { for (const pid of left) Deno.kill(pid, "SIGKILL"); }
    await new Promise((resolve) => setTimeout(resolve, 50));
  }
}
