import type { Effect } from "../../core/model/effect.ts";
import type { Epoch } from "../../core/model/epoch.ts";
import type { EventData } from "../../core/model/event.ts";
import type { ExitCode, Fact } from "../../core/model/fact.ts";
import type { Settings } from "../../core/model/settings.ts";
import { initialState, type State } from "../../core/model/state.ts";
import type { ServiceStatus } from "../../core/status/status.ts";
import { transition } from "../../core/transition.ts";
import { replaceBinaryIdInFact, replaceBinaryIdsInStatus } from "./shown_digests.ts";
import { deriveStatus } from "../../core/status/view.ts";
import type { Refusal } from "../../core/model/refusal.ts";
import { describeCutsOfNextHandoff, findEpochToTerminate } from "../../core/drain/draining.ts";
import { currentServingEpoch } from "../../core/envoys/running.ts";
import { EffectRunner, type ServicePorts } from "./effect_runner.ts";
import type { Clock } from "./ports.ts";
import { Timers } from "./timers.ts";
import type { ChangeRequest, TakeoverRequest } from "../../core/model/desired.ts";
import { TaskQueue } from "../../base/task_queue.ts";
import { desiredPlan, isSamePlan } from "../../core/model/inputs.ts";

/** An entry in a service's event queue. An entry without an event only calls `onProcessed`. */
interface QueueItem {
  readonly event?: EventData;
  readonly onProcessed?: () => void;
  /**
   * Set for timer events only. Identifies the firing, so that the event is ignored if its timer has been cleared or set
   * again since.
   */
  readonly ticket?: number;
  /** New settings that apply from this event on. */
  readonly settings?: Settings;
}

export interface ServiceOptions {
  readonly name: string;
  readonly ports: ServicePorts;
  readonly clock: Clock;
  readonly settings: Settings;
  /** Maps an Envoy binary's internal id to its SHA-256, once that has been computed, for the status and the log. */
  readonly shownDigest?: (digest: string) => string;
  /** Receives each fact with the time of the step that reported it, in Unix milliseconds. */
  readonly record: (fact: Fact, wallMs: number) => void;
  readonly onBug: (where: string, error: unknown) => void;
}

/**
 * Runs one service's state machine. Processes queued events one at a time: calls `transition`, stores the new state,
 * records the facts and performs the effects.
 */
export class Service {
  readonly name: string;
  readonly ended: Promise<ExitCode>;
  #state: State = initialState;
  #settings: Settings;
  #queue: QueueItem[] = [];
  #stepping = false;
  readonly #reads = new TaskQueue();
  readonly #planListeners: (() => void)[] = [];
  readonly #timers: Timers;
  readonly #effects: EffectRunner;
  readonly #options: ServiceOptions;
  #resolveEnded!: (code: ExitCode) => void;

  constructor(options: ServiceOptions) {
    this.#options = options;
    this.#settings = options.settings;
    this.name = options.name;
    this.ended = new Promise((resolve) => this.#resolveEnded = resolve);
    this.#timers = new Timers(
      options.clock,
      (name, ticket) => this.#enqueueAndProcessQueue({ event: { kind: "timer", name }, ticket }),
    );
    const submit = (event: EventData) => this.submit(event);
    this.#effects = new EffectRunner(options.ports, options.clock, this.#timers, submit, options.onBug);
  }

  submit(event: EventData): void {
    this.#enqueueAndProcessQueue({ event });
  }

  /** Reads the files and submits a request with them. Requests keep their order. Resolves once it is queued or refused. */
  request(request: ChangeRequest | TakeoverRequest): Promise<void> {
    const { clock, ports: { contents, preflight }, onBug } = this.#options;
    return this.#reads.run(async () => {
      const atMs = clock.nowMs();
      const read = await contents.readFiles();
      const { phase } = this.#state;
      const inProgress = phase.kind === "replacing" ? phase.handoff.plan : undefined;
      const files = {
        ...read,
        atMs,
        referencedFiles: inProgress && await preflight.fingerprintReferencedFiles(inProgress),
      };
      this.submit("kind" in request ? { kind: "request", request, files } : { kind: "takeover", request, files });
    }).catch((error) => onBug("reading the files for a request", error));
  }

  /** Calls `listener` whenever another plan has become desired or serves. */
  onPlanChange(listener: () => void): void {
    this.#planListeners.push(listener);
  }

  /** Terminates a draining epoch, which closes its connections. Returns a refusal if that is not possible. */
  terminateDrainingEpoch(epoch: number): Refusal | undefined {
    const found = findEpochToTerminate(this.#state, epoch);
    if ("name" in found) return found;
    this.submit({ kind: "terminate_requested", epoch });
    return undefined;
  }

  /** Queues new settings. Events that are already queued are still processed with the old settings. */
  enqueueSettingsChange(settings: Settings): void {
    this.#enqueueAndProcessQueue({ event: { kind: "settings" }, settings });
  }

  /** Calls back once all events queued so far have been processed, which shows that the queue is not stuck. */
  whenQueueProcessed(onProcessed: () => void): void {
    this.#enqueueAndProcessQueue({ onProcessed });
  }

  get newest(): Epoch | undefined {
    return currentServingEpoch(this.#state);
  }

  get state(): State {
    return this.#state;
  }

  get settings(): Settings {
    return this.#settings;
  }

  status(): ServiceStatus {
    const [state, settings, nowMs] = [this.#state, this.#settings, this.#options.clock.nowMs()];
    return {
      ...replaceBinaryIdsInStatus(deriveStatus(state, settings, nowMs), this.#options.shownDigest),
      nextHandoffCuts: state.phase.kind === "serving"
        ? describeCutsOfNextHandoff({ state, settings, nowMs })
        : undefined,
    };
  }

  #enqueueAndProcessQueue(item: QueueItem): void {
    this.#queue.push(item);
    // An effect that completes synchronously, such as spawn, only queues its event. Transitions never nest.
    if (this.#stepping) return;
    this.#stepping = true;
    try {
      for (let next = this.#queue.shift(); next !== undefined; next = this.#queue.shift()) this.#processQueueItem(next);
    } finally {
      this.#stepping = false;
    }
  }

  #processQueueItem({ event: data, ticket, settings, onProcessed }: QueueItem): void {
    if (data === undefined) return onProcessed?.();
    if (settings !== undefined) this.#settings = settings;
    const stale = data.kind === "timer" && ticket !== undefined &&
      !this.#timers.consumeFiringIfCurrent(data.name, ticket);
    if (stale || this.#state.phase.kind === "ended") return;
    const { clock, record, onBug } = this.#options;
    // Read both clocks together, so that log times agree with the deadlines and durations that this step computes.
    const wallMs = clock.wallMs();
    const event = { ...data, atMs: clock.nowMs() };
    let step;
    try {
      step = transition(this.#state, event, this.#settings);
    } catch (error) {
      // The previous state is still valid. Keep serving rather than stop Envoy over a bug in handling one event.
      return onBug(`transition of ${data.kind} in ${this.#state.phase.kind}`, error);
    }
    const [before, desiredBefore] = [this.newest?.pid, desiredPlan(this.#state)];
    this.#state = step.state;
    const serving = this.newest?.pid;
    if (serving !== undefined && serving !== before) this.#options.ports.processes.markServing(serving);
    // Whoever learns that an epoch is LIVE must find it committed, even if this process is killed next.
    this.#startEffects(step.effects.filter(({ kind }) => kind === "commit"));
    for (const fact of step.facts) record(replaceBinaryIdInFact(fact, this.#options.shownDigest), wallMs);
    this.#startEffects(step.effects.filter(({ kind }) => kind !== "commit"));
    if (serving !== before || !isSamePlan(desiredBefore, desiredPlan(step.state))) {
      for (const listener of this.#planListeners) queueMicrotask(listener);
    }
    if (step.state.phase.kind !== "ended") return;
    this.#effects.cancelBackgroundCheck();
    this.#timers.clearAll();
    this.#resolveEnded(step.state.phase.exitCode);
  }

  #startEffects(effects: readonly Effect[]): void {
    for (const effect of effects) {
      try {
        this.#effects.startEffect(effect);
      } catch (error) {
        this.#options.onBug(`effect ${effect.kind}`, error);
      }
    }
  }
}
