/**
 * The basic integration test fixture (ports, upstream, bootstrap, epochd, traffic) and shared assertions.
 *
 * @module
 */
import assert from "node:assert/strict";
import { type BootstrapOptions, writeBootstrap } from "../support/envoy/bootstrap.ts";
import { envoyPath } from "../support/envoy/envoys.ts";
import {
  type CommandResult,
  type Epochd,
  epochdCommand,
  type EpochdOptions,
  type Program,
  startEpochd,
} from "../support/epochd.ts";
import type { HeldStream } from "../support/traffic/held_stream.ts";
import type { Target } from "../support/traffic/http_client.ts";
import type { LogEvent } from "../support/log_lines.ts";
import { freePorts } from "../support/ports.ts";
import { isAlive } from "../support/system/procfs.ts";
import { type TempDir, tempDir } from "../support/tempdir.ts";
import { startTraffic, type Traffic, type TrafficOptions, type TrafficReport } from "../support/traffic/traffic.ts";
import { until, within } from "../support/until.ts";
import { startUpstream } from "../support/traffic/upstream.ts";

export interface FixtureOptions {
  readonly bootstrap?: Partial<BootstrapOptions>;
  /** File name of the bootstrap in the fixture's directory. Default: `envoy.yaml`. */
  readonly bootstrapName?: string;
  /** How long `start` waits for epoch 0 to be LIVE. Default: one minute. */
  readonly startTimeoutMs?: number;
}

export interface Fixture extends AsyncDisposable {
  readonly directory: TempDir;
  readonly bootstrapPath: string;
  readonly listener: { readonly port: number };
  readonly admin: Target;
  /**
   * Atomically writes the initial bootstrap plus `changes` to `path` (default: `bootstrapPath`) and returns the path.
   */
  editBootstrap(changes: Partial<BootstrapOptions>, path?: string): string;
  /** Every epochd that this fixture has started, in order. */
  readonly started: readonly Epochd[];
  /** Starts epochd and waits until epoch 0 is LIVE. */
  start(options?: Partial<EpochdOptions>): Promise<Epochd>;
  startTraffic(options?: Partial<TrafficOptions>): Traffic;
}

export function createFixture(options: FixtureOptions = {}): Fixture {
  const directory = tempDir();
  const [listenPort, adminPort, upstreamPort] = freePorts(3) as [number, number, number];
  const upstream = startUpstream(upstreamPort);
  const base: BootstrapOptions = { listenPort, adminPort, upstreamPort, generation: "first", ...options.bootstrap };
  const bootstrapPath = directory.at(options.bootstrapName ?? "envoy.yaml");
  const edit = (changes: Partial<BootstrapOptions>, path = bootstrapPath) =>
    writeBootstrap(path, { ...base, ...changes });
  edit({});
  const admin = base.adminPath === undefined ? { port: adminPort } : { path: base.adminPath };
  const started: Epochd[] = [];
  const traffics: Traffic[] = [];
  return {
    directory,
    bootstrapPath,
    listener: { port: listenPort },
    admin,
    editBootstrap: edit,
    started,
    async start(more = {}) {
      const epochd = startEpochd({ envoyPath: envoyPath(), bootstrapPath, directory, ...more });
      started.push(epochd);
      await epochd.waitForEvent("epoch_live", undefined, { timeoutMs: options.startTimeoutMs });
      // The API starts in parallel with Envoy, and CLI commands fail if it is not listening yet.
      const hasApi = () => findEvents(epochd, "api_listening", "api_link_held", "api_failed").length > 0;
      await until("epochd's API has started or failed", () => hasApi() || !isAlive(epochd.pid));
      return epochd;
    },
    startTraffic(more = {}) {
      const traffic = startTraffic({ port: listenPort, ...more });
      traffics.push(traffic);
      return traffic;
    },
    async [Symbol.asyncDispose]() {
      for (const traffic of traffics) await traffic.stop();
      for (const epochd of started.toReversed()) await epochd[Symbol.asyncDispose]();
      await upstream[Symbol.asyncDispose]();
      await directory[Symbol.asyncDispose]();
    },
  };
}

/** Asserts that there was traffic and that no request failed and no stream broke. */
export function assertNoFailures(report: TrafficReport): void {
  assert.deepEqual(report.failures, []);
  assert.deepEqual([report.failed, report.streamsBroken], [0, 0]);
  assert.ok(report.requests > 0, "no requests were sent");
}

/** Lets the upstream finish a stream that was held open, and asserts that the client received all of it. */
export async function assertStreamCompletes(held: HeldStream): Promise<void> {
  const outcome = await within("the stream to finish", held.finish());
  assert.equal(outcome.kind, "complete", JSON.stringify(outcome));
}

export function findEvents(epochd: Pick<Epochd, "log">, ...names: string[]): LogEvent[] {
  return epochd.log.events.filter(({ event }) => names.includes(event));
}

/** Asserts that exactly the given predecessor epochs exited, each with code 0 and without needing SIGKILL. */
export function assertExitedCleanly(epochd: Pick<Epochd, "log">, predecessors: readonly number[]): void {
  assert.deepEqual(findEvents(epochd, "epoch_ending").filter(({ role }) => role === "predecessor"), []);
  const ended = findEvents(epochd, "epoch_exited").filter(({ role }) => role === "predecessor");
  assert.deepEqual(
    ended.map(({ epoch, exitCode, exitSignal }) => ({ epoch: Number(epoch), exitCode, exitSignal }))
      .sort((one, other) => one.epoch - other.epoch),
    predecessors.map((epoch) => ({ epoch, exitCode: 0, exitSignal: undefined })),
  );
}

/** Returns the log lines of an epoch's main thread, whose id is the pid. Requires Envoy's default log format. */
export function findEnvoyLogLines(epochd: Epochd, epoch: number): string[] {
  const pids = findEvents(epochd, "epoch_spawned").filter((event) => event.epoch === epoch).map(({ pid }) => pid);
  return epochd.log.envoyLines.filter((line) => pids.some((pid) => line.includes(`][${pid}][`)));
}

/**
 * Waits until the handoff with the given number (counted from 1) is LIVE or, with "done", until its predecessor has
 * exited.
 */
export async function waitForHandoff(epochd: Epochd, number: number, to: "live" | "done" = "live"): Promise<LogEvent> {
  return await epochd.waitForEvent(`handoff_${to}`, (event) => event.handoff === number);
}

/** Installs a file as package managers do, by renaming a complete copy onto the target. */
export function installByRename(from: string, to: string): void {
  Deno.copyFileSync(from, `${to}.new`);
  Deno.renameSync(`${to}.new`, to);
}

/** Installs a file as `install` does, by unlinking the target and then writing it, so it is incomplete for a while. */
export function replaceFileByUnlinkAndCopy(from: string, to: string): void {
  Deno.removeSync(to);
  Deno.copyFileSync(from, to);
}

/** Runs epochd-probe on epochd's ready marker. The probe runs from source or compiled, to match `program`. */
export async function runReadinessProbe(
  epochd: Pick<Epochd, "readyMarker">,
  args: readonly string[] = [],
  program: Program | undefined = undefined,
): Promise<CommandResult> {
  const [path, ...first] = epochdCommand(program);
  const asProbe = (text: string) => text.replace(/main\.ts$/, "probe.ts").replace(/\/epochd$/, "/epochd-probe");
  const { code, stdout, stderr } = await new Deno.Command(asProbe(path), {
    args: [...first.map(asProbe), "--ready-marker", epochd.readyMarker, ...args],
    stdin: "null",
  }).output();
  const decoder = new TextDecoder();
  return { code, stdout: decoder.decode(stdout), stderr: decoder.decode(stderr) };
}

/** Prefixes a program's command line with a wrapper command such as `taskset -c 0`. */
export function withWrapper(command: readonly [string, ...string[]], program: readonly string[]): Program {
  return [...command, ...program];
}

/** Returns a bootstrap `change` that adds an access log of request paths, written to a file or to stdout. */
export function makeAccessLogBootstrapEdit(
  to: { readonly path: string } | "stdout",
): NonNullable<BootstrapOptions["change"]> {
  const api = "type.googleapis.com/envoy.extensions.access_loggers";
  const log_format = { text_format_source: { inline_string: "request %REQ(:PATH)%\n" } };
  const sink = to === "stdout"
    ? { "@type": `${api}.stream.v3.StdoutAccessLog`, log_format }
    : { "@type": `${api}.file.v3.FileAccessLog`, path: to.path, log_format };
  return (bootstrap) => {
    for (const listener of bootstrap.static_resources.listeners) {
      for (const chain of listener.filter_chains) {
        for (const { typed_config: config } of chain.filters) config.access_log = [{ name: "log", typed_config: sink }];
      }
    }
  };
}
