/**
 * The drop meter's scenarios: repeated hot restarts, binary upgrades, cross-pod rolls and a graceful stop.
 *
 * @module
 */
import { ENVOY_VERSIONS, type EnvoyVersion } from "../../tests/support/envoy/envoys.ts";
import type { Program } from "../../tests/support/epochd.ts";
import type { Bounds, Mark } from "./results/blame.ts";
import { type Crowd, startCrowd } from "./crowd.ts";
import { now, sleep } from "./held.ts";
import { startLoad } from "./load/load.ts";
import { type Scenario, type ScenarioReport, scenarioReport } from "./results/meter_report.ts";
import { changeOver, envoysOf, untilLive } from "./observer.ts";
import type { Protocol } from "./protocols.ts";
import { openStage, type Stage } from "./stage.ts";
import { startPod, type Subject, type Supervised } from "./subject.ts";

export interface ScenarioOptions {
  readonly envoy: EnvoyVersion;
  readonly handoffs: number;
  readonly rolls: number;
  readonly bounds: Bounds;
  readonly requestsPerSecond: number;
  readonly program: Program;
  readonly protocols?: readonly Protocol[];
  readonly over: AbortSignal;
  readonly tell: (text: string) => void;
}

/**
 * Session length as a fraction of the parent shutdown time (or, for STOP_SHARE, of the drain time). A session that
 * starts just before a handoff then still finishes in time, even on a busy machine.
 */
const SESSION_SHARE = 0.6;
const STOP_SHARE = 0.7;
const BEFORE_MS = 1_000;
const AFTER_MS = 1_500;
const LEAVE_LIMIT_MS = 10_000;

export function sessionMsOf({ parentShutdownTimeMs }: Pick<Bounds, "parentShutdownTimeMs">): number {
  return Math.round(SESSION_SHARE * parentShutdownTimeMs);
}

/** Hot restarts Envoy repeatedly by sending SIGHUP to the supervisor. */
export function restart(subject: Subject, options: ScenarioOptions): Promise<ScenarioReport> {
  return ofOne("restart", subject, options, options.envoy, async (act) => {
    for (let number = 1; number <= options.handoffs; number++) await act.handoff(number, act.hup);
  });
}

/** Upgrades from the oldest Envoy version to the newest and back, with a SIGHUP after each change of binary. */
export function upgrade(subject: Subject, options: ScenarioOptions): Promise<ScenarioReport> {
  const there: readonly EnvoyVersion[] = ENVOY_VERSIONS;
  const path = [...there, ...there.toReversed().slice(1)];
  return ofOne("upgrade", subject, options, path[0]!, async (act) => {
    for (const [at, version] of path.entries()) {
      if (at === 0) continue;
      act.stage.install(version);
      await act.handoff(at, act.hup);
    }
  });
}

/** Simulates rolling pod updates: a new supervisor starts and takes over, and then the old one gets SIGTERM. */
export function roll(subject: Subject, options: ScenarioOptions): Promise<ScenarioReport> {
  const { bounds, program, rolls } = options;
  return measure("roll", subject, options, options.envoy, sessionMsOf(bounds), async (act) => {
    const join = () => act.ends.use(startPod(act.stage, bounds, program));
    let serving = join();
    act.watch(serving);
    await act.begin();
    for (let number = 1; number <= rolls; number++) {
      const next: { pod?: ReturnType<typeof startPod> } = {};
      await act.handoff(number, () => act.watch(next.pod = join()));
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
export function stop(subject: Subject, options: ScenarioOptions): Promise<ScenarioReport> {
  const { bounds } = options;
  // A stop has no parent shutdown, so sessions must fit in the drain time.
  const sessionMs = Math.round(STOP_SHARE * bounds.drainTimeMs);
  return measure("stop", subject, options, options.envoy, sessionMs, async (act) => {
    const supervised = act.ends.use(subject.start(act.stage, bounds));
    act.watch(supervised);
    const from = await act.begin();
    const triggeredAtMs = now();
    act.crowd().leave();
    supervised.signal("SIGTERM");
    await Promise.race([supervised.exit, sleep(bounds.drainTimeMs + LEAVE_LIMIT_MS, options.over)]);
    options.over.throwIfAborted();
    await untilGone(act.stage.baseId);
    act.marks.push({ number: 1, kind: "stop", triggeredAtMs, from, goneAtMs: now() });
    await act.crowd().untilLeft(LEAVE_LIMIT_MS);
  });
}

interface Act {
  readonly stage: Stage;
  readonly ends: AsyncDisposableStack;
  readonly marks: Mark[];
  readonly crowd: () => Crowd;
  /** Sets the current supervisor, which receives SIGHUP and whose exit is reported as the cause of a failure. */
  watch(supervised: Supervised): void;
  hup(): void;
  /** Waits for the first Envoy to be LIVE, starts the clients and the load, and returns the Envoy version. */
  begin(): Promise<string>;
  handoff(number: number, trigger: () => unknown): Promise<void>;
}

function ofOne(
  scenario: Scenario,
  subject: Subject,
  options: ScenarioOptions,
  envoy: EnvoyVersion,
  run: (act: Act) => Promise<void>,
): Promise<ScenarioReport> {
  return measure(scenario, subject, options, envoy, sessionMsOf(options.bounds), async (act) => {
    act.watch(act.ends.use(subject.start(act.stage, options.bounds)));
    await act.begin();
    await run(act);
  });
}

/** Thrown if a trigger produces no new Envoy. The scenario is aborted, and the results so far are reported. */
class Refused extends Error {}

async function measure(
  scenario: Scenario,
  subject: Subject,
  options: ScenarioOptions,
  envoy: EnvoyVersion,
  sessionMs: number,
  run: (act: Act) => Promise<void>,
): Promise<ScenarioReport> {
  const { over, tell, bounds, requestsPerSecond } = options;
  const title = `${scenario}, ${subject.key}`;
  tell(`${title}: starting Envoy ${envoy}`);
  await using stage = await openStage(envoy);
  await using ends = new AsyncDisposableStack();
  // Dispose of the clients before the supervisor, or they would record its shutdown as losses.
  await using traffic = new AsyncDisposableStack();
  const marks: Mark[] = [];
  let supervised: Supervised | undefined;
  let crowd: Crowd | undefined;
  let load: ReturnType<typeof startLoad> | undefined;
  let serves = "";
  const place = { baseId: stage.baseId, adminPort: stage.adminPort, ...bounds };
  const act: Act = {
    stage,
    ends,
    marks,
    crowd: () => crowd!,
    watch: (one) => void (supervised = one),
    hup: () => supervised?.signal("SIGHUP"),
    async begin() {
      serves = await untilLive(place, over, () => supervised?.ended());
      const { site } = stage;
      const { protocols } = options;
      crowd = traffic.use(startCrowd({ site, sessionMs, protocols }));
      await crowd.untilServed();
      const url = `http://${site.hostname}:${site.http}/direct`;
      load = traffic.use(startLoad({ url, requestsPerSecond, leave: scenario === "stop" }));
      await sleep(BEFORE_MS, over);
      over.throwIfAborted();
      return serves;
    },
    async handoff(number, trigger) {
      const mark = await changeOver(place, number, serves, trigger, over, () => supervised?.ended());
      marks.push(mark);
      const took = mark.liveAtMs === undefined
        ? "not LIVE"
        : `LIVE after ${Math.round(mark.liveAtMs - mark.triggeredAtMs)} ms`;
      tell(`${title}: ${mark.kind} ${number}, ${took}`);
      if (mark.kind === "failed") {
        throw new Refused(
          `no new Envoy after trigger ${number}: ${supervised?.ended() ?? "the supervisor is still running"}`,
        );
      }
      serves = mark.to ?? serves;
      // Space the restarts equally for all supervisors, including those that do not wait for the parent to exit.
      await sleep(mark.triggeredAtMs + bounds.parentShutdownTimeMs - now(), over);
    },
  };
  let problem: string | undefined;
  try {
    await run(act);
    await sleep(AFTER_MS, over);
  } catch (error) {
    over.throwIfAborted();
    if (crowd === undefined || load === undefined || !(error instanceof Refused)) throw error;
    problem = error.message;
  }
  over.throwIfAborted();
  const seen = await load!.stop();
  const counts = await crowd!.stop();
  const { name, key } = subject;
  const measured = { scenario, subject: name, key, envoy, marks, bounds, counts, load: seen };
  return scenarioReport({ ...measured, problem });
}

async function untilGone(baseId: number): Promise<void> {
  for (let looks = 0; looks < 100 && envoysOf(baseId).length > 0; looks++) {
    await new Promise((resolve) => setTimeout(resolve, 20));
  }
}
