// deno-lint-ignore-file no-console
/**
 * `make demo`: hot restarts a real Envoy three times under live traffic. Exits with 1 if anything failed.
 *
 * @module
 */

import { envoyPath } from "../tests/support/envoy/envoys.ts";
import { type Epochd, startEpochd } from "../tests/support/epochd.ts";
import type { LogEvent } from "../tests/support/log_lines.ts";
import { freePorts } from "../tests/support/ports.ts";
import { tempDir } from "../tests/support/tempdir.ts";
import { startTraffic, type Traffic } from "../tests/support/traffic/traffic.ts";
import { startUpstream } from "../tests/support/traffic/upstream.ts";
import { writeBootstrap } from "../tests/support/envoy/bootstrap.ts";

const DRAIN_TIME_MS = 3_000;
/** An old epoch exits long before this, as soon as its last stream has ended. */
const PARENT_SHUTDOWN_TIME_MS = 900_000;
/** A 5 s streaming response that opens before a handoff and outlasts the drain time. */
const STREAM = { chunks: 50, everyMs: 100 };

const startedAtMs = performance.now();

function printStep(text: string): void {
  const seconds = ((performance.now() - startedAtMs) / 1000).toFixed(1).padStart(5);
  console.log(`${seconds} s  ${text}`);
}

/** Runs `epochd push`, which uploads an Envoy binary for the supervisor to validate and hot restart into. */
async function pushBinary(epochd: Epochd, file: string): Promise<void> {
  const { code, stdout, stderr } = await epochd.command("push", file, "--no-wait");
  if (code !== 0) throw new Error(`epochd push ${file} exited with code ${code}: ${stderr}`);
  printStep(`  epochd push: ${stdout.trim()}`);
}

interface Observed {
  readonly epochs: number[];
  readonly handoffsMs: number[];
}

/** Records epochs and handoff durations, and prints handoff events, warnings and errors from epochd's log. */
function onLogEvent(event: LogEvent, observed: Observed): void {
  const { event: kind, msg } = event;
  if (kind === "epoch_live") observed.epochs.push(Number(event.epoch));
  if (kind === "handoff_live") observed.handoffsMs.push(Number(event.tookMs));
  if (
    ["epoch_spawned", "epoch_live", "handoff_began", "handoff_live", "handoff_done", "ready_changed"].includes(kind)
  ) {
    printStep(`  epochd: ${msg}`);
  } else if (event.level === "warn" || event.level === "error") printStep(`  epochd: ${event.level}: ${msg}`);
}

async function demonstrateHandoffWithOpenStream(
  description: string,
  epochd: Epochd,
  traffic: Traffic,
  handoffNumber: number,
  triggerHandoff: () => unknown,
) {
  const held = traffic.hold(STREAM);
  await held.opened;
  printStep(description);
  await triggerHandoff();
  await epochd.waitForEvent("handoff_live", (event) => event.handoff === handoffNumber);
  const outcome = await held.outcome;
  printStep(`  stream opened before the handoff: ${outcome.kind}, ${STREAM.chunks} chunks in order`);
  await epochd.waitForEvent("handoff_done", (event) => event.handoff === handoffNumber);
  const { requests, failed } = traffic.snapshot();
  printStep(`  so far ${requests} requests, ${failed} failed`);
}

async function runDemo(): Promise<boolean> {
  await using directory = tempDir();
  const [adminPort, listenPort, upstreamPort] = freePorts(3) as [number, number, number];
  const bootstrapOf = (generation: string) => ({ adminPort, listenPort, upstreamPort, generation });
  const bootstrapPath = writeBootstrap(directory.at("envoy.yaml"), bootstrapOf("first"));

  await using _upstream = startUpstream(upstreamPort);
  printStep("starting epochd with Envoy 1.39.3");
  await using epochd = startEpochd({
    envoyPath: envoyPath("1.39.3"),
    bootstrapPath,
    directory,
    drainTimeMs: DRAIN_TIME_MS,
    parentShutdownTimeMs: PARENT_SHUTDOWN_TIME_MS,
    extraArguments: ["--binary-dir", directory.at("slots")],
  });
  const observed: Observed = { epochs: [], handoffsMs: [] };
  epochd.log.onEvent((event) => onLogEvent(event, observed));
  await epochd.waitForEvent("epoch_live");

  printStep(
    "starting traffic: a new connection per request, keep-alive sessions, and one long stream across each handoff",
  );
  await using traffic = startTraffic({ port: listenPort, admin: { port: adminPort }, requestsPerSecond: 600 });
  await demonstrateHandoffWithOpenStream("editing the bootstrap", epochd, traffic, 1, () => {
    writeBootstrap(bootstrapPath, bootstrapOf("second"));
  });
  await demonstrateHandoffWithOpenStream("sending SIGHUP", epochd, traffic, 2, () => epochd.signal("SIGHUP"));
  await demonstrateHandoffWithOpenStream(
    "pushing the Envoy 1.40.2 binary",
    epochd,
    traffic,
    3,
    () => pushBinary(epochd, envoyPath("1.40.2")),
  );

  const report = await traffic.stop();
  printStep("sending SIGTERM to drain and shut down");
  epochd.signal("SIGTERM");
  const { code } = await epochd.exit;
  printStep(`epochd exited with code ${code}`);
  for (const failure of report.failures) printStep(`failed: ${JSON.stringify(failure)}`);
  console.log(JSON.stringify({
    requests: report.requests,
    failed: report.failed,
    streams_broken: report.streamsBroken,
    epochs: observed.epochs,
    envoy_versions: report.envoyVersions,
    handoff_ms: observed.handoffsMs.map(Math.round),
  }));
  return code === 0 && report.failed === 0 && report.streamsBroken === 0 && observed.epochs.join() === "0,1,2,3" &&
    report.generations.includes("second");
}

Deno.exit(await runDemo() ? 0 : 1);
