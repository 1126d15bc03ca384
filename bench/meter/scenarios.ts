/**
 * The drop meter's scenarios: repeated hot restarts, binary upgrades, cross-pod rolls and a graceful stop.
 *
 * @module
 */
import { ENVOY_VERSIONS, type EnvoyVersion } from "../../tests/support/envoy/envoys.ts";
import type { Program } from "../../tests/support/epochd.ts";
import type { DrainTimes, RestartRecord } from "./results/envoy_limitations.ts";
import { type ClientPool, startClientPool } from "./client_pool.ts";
import { now, sleep } from "./request_loop.ts";
import { startBackgroundHttpLoad } from "./load/load.ts";
import { type Scenario, type ScenarioReport, scenarioReport } from "./results/meter_report.ts";
import { findEnvoyPids, triggerAndObserveRestart, waitForLiveEnvoyAndGetVersion } from "./observer.ts";
import type { Protocol } from "./protocols.ts";
import { createMeterFixture, type MeterFixture } from "./fixture.ts";
import { type RunningSupervisor, startEpochdAsSimulatedPod, type SupervisorUnderTest } from "./supervisors.ts";

export interface ScenarioOptions {
  readonly envoy: EnvoyVersion;
  readonly handoffs: number;
  readonly rolls: number;
  readonly bounds: DrainTimes;
  readonly requestsPerSecond: number;
  readonly program: Program;
  readonly protocols?: readonly Protocol[];
  readonly over: AbortSignal;
  readonly progress: (text: string) => void;
}

/**
 * How long a client keeps a connection or stream open, as a fraction of the parent shutdown time (or, for STOP_SHARE,
 * of the drain time). A session that starts just before a handoff then still finishes in time, even on a busy machine.
 */
const SESSION_SHARE = 0.6;
const STOP_SHARE = 0.7;
const BEFORE_MS = 1_000;
const AFTER_MS = 1_500;
const WIND_DOWN_TIMEOUT_MS = 10_000;

export function clientSessionLengthMs({ parentShutdownTimeMs }: Pick<DrainTimes, "parentShutdownTimeMs">): number {
  return Math.round(SESSION_SHARE * parentShutdownTimeMs);
}

/** Hot restarts Envoy repeatedly by sending SIGHUP to the supervisor. */
export function runRestartScenario(subject: SupervisorUnderTest, options: ScenarioOptions): Promise<ScenarioReport> {
  return measureSingleSupervisor("restart", subject, options, options.envoy, async (control) => {
    for (let number = 1; number <= options.handoffs; number++) {
      await control.triggerAndRecordHandoff(number, control.sendSighup);
    }
  });
}

/** Upgrades from the oldest Envoy version to the newest and back, with a SIGHUP after each change of binary. */
export function runUpgradeScenario(subject: SupervisorUnderTest, options: ScenarioOptions): Promise<ScenarioReport> {
  const upgrades: readonly EnvoyVersion[] = ENVOY_VERSIONS;
  const path = [...upgrades, ...upgrades.toReversed().slice(1)];
  return measureSingleSupervisor("upgrade", subject, options, path[0]!, async (control) => {
    for (const [at, version] of path.entries()) {
      if (at === 0) continue;
      control.fixture.install(version);
      await control.triggerAndRecordHandoff(at, control.sendSighup);
    }
  });
}

/** Simulates rolling pod updates: a new supervisor starts and takes over, and then the old one gets SIGTERM. */
export function runRollingUpdateScenario(
  subject: SupervisorUnderTest,
  options: ScenarioOptions,
): Promise<ScenarioReport> {
  const { bounds, program, rolls } = options;
  return measureScenario("roll", subject, options, options.envoy, clientSessionLengthMs(bounds), async (control) => {
    const join = () => control.cleanup.use(startEpochdAsSimulatedPod(control.fixture, bounds, program));
    let serving = join();
    control.setSupervisor(serving);
    await control.awaitLiveAndStartTraffic();
    for (let number = 1; number <= rolls; number++) {
      const next: { pod?: ReturnType<typeof startEpochdAsSimulatedPod> } = {};
      await control.triggerAndRecordHandoff(number, () => control.setSupervisor(next.pod = join()));
      const { pod } = next;
      if (pod === undefined) return;
      // Like a DaemonSet with maxSurge, terminate the old pod once the new one is Ready.
      await pod.log.waitFor("ready_changed", { where: ({ ready }) => ready === true, timeoutMs: 30_000 });
      serving.signal("SIGTERM");
      await serving.exit;
      serving = pod;
    }
  });
}

/** Sends SIGTERM to the supervisor and lets each client finish its open connections during the drain. */
export function runStopScenario(subject: SupervisorUnderTest, options: ScenarioOptions): Promise<ScenarioReport> {
  const { bounds } = options;
  // When Envoy is stopped, parent-shutdown-time does not apply, so client connections must finish within the drain
  // time.
  const sessionMs = Math.round(STOP_SHARE * bounds.drainTimeMs);
  return measureScenario("stop", subject, options, options.envoy, sessionMs, async (control) => {
    const supervised = control.cleanup.use(subject.start(control.fixture, bounds));
    control.setSupervisor(supervised);
    const from = await control.awaitLiveAndStartTraffic();
    const triggeredAtMs = now();
    control.clients().stopOpeningConnections();
    supervised.signal("SIGTERM");
    await Promise.race([supervised.exit, sleep(bounds.drainTimeMs + WIND_DOWN_TIMEOUT_MS, options.over)]);
    options.over.throwIfAborted();
    await untilEnvoysExited(control.fixture.baseId);
    control.marks.push({ number: 1, kind: "stop", triggeredAtMs, from, goneAtMs: now() });
    await control.clients().untilFinished(WIND_DOWN_TIMEOUT_MS);
  });
}

interface ScenarioControl {
  readonly fixture: MeterFixture;
  readonly cleanup: AsyncDisposableStack;
  readonly marks: RestartRecord[];
  readonly clients: () => ClientPool;
  /** Sets the current supervisor, which receives SIGHUP and whose exit is reported as the cause of a failure. */
  setSupervisor(supervised: RunningSupervisor): void;
  sendSighup(): void;
  /** Waits for the first Envoy to be LIVE, starts the clients and the load, and returns the Envoy version. */
  awaitLiveAndStartTraffic(): Promise<string>;
  triggerAndRecordHandoff(number: number, trigger: () => unknown): Promise<void>;
}

function measureSingleSupervisor(
  scenario: Scenario,
  subject: SupervisorUnderTest,
  options: ScenarioOptions,
  envoy: EnvoyVersion,
  run: (control: ScenarioControl) => Promise<void>,
): Promise<ScenarioReport> {
  return measureScenario(scenario, subject, options, envoy, clientSessionLengthMs(options.bounds), async (control) => {
    control.setSupervisor(control.cleanup.use(subject.start(control.fixture, options.bounds)));
    await control.awaitLiveAndStartTraffic();
    await run(control);
  });
}

/** Thrown if a trigger produces no new Envoy. The scenario is aborted, and the results so far are reported. */
class RestartFailedError extends Error {}

async function measureScenario(
  scenario: Scenario,
  subject: SupervisorUnderTest,
  options: ScenarioOptions,
  envoy: EnvoyVersion,
  sessionMs: number,
  run: (control: ScenarioControl) => Promise<void>,
): Promise<ScenarioReport> {
  const { over, progress, bounds, requestsPerSecond } = options;
  const title = `${scenario}, ${subject.key}`;
  progress(`${title}: starting Envoy ${envoy}`);
  await using fixture = await createMeterFixture(envoy);
  await using cleanup = new AsyncDisposableStack();
  // Dispose of the clients before the supervisor, or they would record its shutdown as losses.
  await using traffic = new AsyncDisposableStack();
  const marks: RestartRecord[] = [];
  let supervised: RunningSupervisor | undefined;
  let clientPool: ClientPool | undefined;
  let load: ReturnType<typeof startBackgroundHttpLoad> | undefined;
  let servingVersion = "";
  const target = { baseId: fixture.baseId, adminPort: fixture.adminPort, ...bounds };
  const control: ScenarioControl = {
    fixture,
    cleanup,
    marks,
    clients: () => clientPool!,
    setSupervisor: (one) => void (supervised = one),
    sendSighup: () => supervised?.signal("SIGHUP"),
    async awaitLiveAndStartTraffic() {
      servingVersion = await waitForLiveEnvoyAndGetVersion(target, over, () => supervised?.exitReason());
      const { endpoints } = fixture;
      const { protocols } = options;
      clientPool = traffic.use(startClientPool({ endpoints, sessionMs, protocols }));
      await clientPool.untilEveryProtocolGotResponse();
      const url = `http://${endpoints.hostname}:${endpoints.http}/direct`;
      load = traffic.use(startBackgroundHttpLoad({ url, requestsPerSecond, leave: scenario === "stop" }));
      await sleep(BEFORE_MS, over);
      over.throwIfAborted();
      return servingVersion;
    },
    async triggerAndRecordHandoff(number, trigger) {
      const mark = await triggerAndObserveRestart(
        target,
        number,
        servingVersion,
        trigger,
        over,
        () => supervised?.exitReason(),
      );
      marks.push(mark);
      const took = mark.liveAtMs === undefined
        ? "not LIVE"
        : `LIVE after ${Math.round(mark.liveAtMs - mark.triggeredAtMs)} ms`;
      progress(`${title}: ${mark.kind} ${number}, ${took}`);
      if (mark.kind === "failed") {
        throw new RestartFailedError(
          `no new Envoy after trigger ${number}: ${supervised?.exitReason() ?? "the supervisor is still running"}`,
        );
      }
      servingVersion = mark.to ?? servingVersion;
      // Space the restarts equally for all supervisors, including those that do not wait for the parent to exit.
      await sleep(mark.triggeredAtMs + bounds.parentShutdownTimeMs - now(), over);
    },
  };
  let problem: string | undefined;
  try {
    await run(control);
    await sleep(AFTER_MS, over);
  } catch (error) {
    over.throwIfAborted();
    if (clientPool === undefined || load === undefined || !(error instanceof RestartFailedError)) throw error;
    problem = error.message;
  }
  over.throwIfAborted();
  const seen = await load!.stop();
  const counts = await clientPool!.stop();
  const { name, key } = subject;
  const measured = { scenario, subject: name, key, envoy, marks, bounds, counts, load: seen };
  return scenarioReport({ ...measured, problem });
}

async function untilEnvoysExited(baseId: number): Promise<void> {
  for (let polls = 0; polls < 100 && findEnvoyPids(baseId).length > 0; polls++) {
    await new Promise((resolve) => setTimeout(resolve, 20));
  }
}
