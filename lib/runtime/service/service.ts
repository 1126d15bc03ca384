import type { Effect } from "../../core/model/effect.ts";
import type { Epoch, Plan } from "../../core/model/epoch.ts";
import type { EventData, Trigger } from "../../core/model/event.ts";
import type { ExitCode, Fact } from "../../core/model/fact.ts";
import type { Substitutes } from "../../core/model/probation.ts";
import { substitutesForRolledBackFiles } from "../../core/probation/last_good.ts";
import type { Settings } from "../../core/model/settings.ts";
import { type BinarySwitch, initialState, type State } from "../../core/model/state.ts";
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

  /** Submits a trigger. A plain restart during a handoff first reads the files, so that it can join or replace that. */
  async trigger(trigger: Trigger): Promise<void> {
    const { source, force, cold, takeover, rollbackTo, isSettingsChange } = trigger;
    const isPlain = source === "api" && !(force || cold || takeover || rollbackTo || isSettingsChange);
    const inputs = isPlain && this.#state.phase.kind === "replacing"
      ? await this.#options.ports.preflight.identifyInputs(this.substitutes).catch(() => undefined)
      : undefined;
    this.submit({ kind: "trigger", trigger: { ...trigger, inputs } });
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

  /** What the next handoff uses in place of files that were rolled back. */
  get substitutes(): Substitutes {
    return substitutesForRolledBackFiles(this.#state);
  }

  get lastGood(): Plan | undefined {
    return this.#state.lastGood;
  }

  /** The state of the last push or rollback of the Envoy binary, or undefined once it is permanent or reverted. */
  get switched(): BinarySwitch["kind"] | undefined {
    return this.#state.switched?.kind;
  }

  status(): ServiceStatus {
    const [state, settings, nowMs] = [this.#state, this.#settings, this.#options.clock.nowMs()];
    return {
      ...replaceBinaryIdsInStatus(deriveStatus(state, nowMs), this.#options.shownDigest),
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
    const before = this.newest?.pid;
    this.#state = step.state;
    const serving = this.newest?.pid;
    if (serving !== undefined && serving !== before) this.#options.ports.processes.markServing(serving);
    // Whoever learns that an epoch is LIVE must find it committed, even if this process is killed next.
    this.#startEffects(step.effects.filter(({ kind }) => kind === "commit"));
    for (const fact of step.facts) record(replaceBinaryIdInFact(fact, this.#options.shownDigest), wallMs);
    this.#startEffects(step.effects.filter(({ kind }) => kind !== "commit"));
    if (step.state.phase.kind !== "ended") return;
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
