import type { Fact } from "../../../../lib/core/model/fact.ts";
import type { ServiceStatus } from "../../../../lib/core/status/status.ts";
import { refusal } from "../../../../lib/core/model/refusal.ts";
import { FactBuffer, type Observer, type RecordedFact } from "../../../../lib/observe/record.ts";
import type { Control, RestartOptions, SupervisorStatus } from "../../../../lib/runtime/control.ts";
import type { TriggerSource } from "../../../../lib/core/model/desired.ts";

export const servingStatus: ServiceStatus = {
  phase: "serving",
  ready: true,
  epochs: [],
  draining: [],
  handoffs: 0,
  refusals: 0,
  refused: [],
  watch: [],
};

export interface RecordedTrigger {
  readonly service: string;
  readonly source: TriggerSource;
  readonly force?: boolean;
  readonly cold?: boolean;
  readonly request: string;
}

/**
 * A fake supervisor for API tests. It records restart requests and emits only the events (facts) that the test gives
 * it.
 */
export class FakeControl implements Control {
  readonly triggers: RecordedTrigger[] = [];
  readonly #observers = new Set<Observer>();
  readonly #ring: FactBuffer;
  #seq = 0;

  services: Record<string, ServiceStatus> = { edge: servingStatus };
  /**
   * Called synchronously from `trigger`, because the real supervisor may handle a trigger immediately if its event
   * queue is empty.
   */
  onTrigger: (recorded: RecordedTrigger) => void = () => {};

  constructor(capacity = 100) {
    this.#ring = new FactBuffer(capacity);
  }

  get observers(): number {
    return this.#observers.size;
  }

  status(): SupervisorStatus {
    return { version: "0.1.0", pid: 4711, startedAtMs: 1_000, stopping: false, services: this.services };
  }

  restart(service: string, options: RestartOptions) {
    return this.trigger(service, "api", options);
  }

  trigger(service: string, source: TriggerSource, options: RestartOptions) {
    if (!(service in this.services)) return undefined;
    const recorded = { service, source, ...options, request: `r${this.triggers.length + 1}` };
    this.triggers.push(recorded);
    this.onTrigger(recorded);
    return { request: recorded.request };
  }

  /** The numbers of the epochs that can be terminated. */
  readonly drainingEpochs = new Set<number>();

  terminateDrainingEpoch(_service: string, epoch: number) {
    return this.drainingEpochs.delete(epoch) ? undefined : refusal("not_terminated", `epoch ${epoch} is not draining`);
  }

  subscribe(observer: Observer, afterSeq?: number): () => void {
    if (afterSeq !== undefined) this.#ring.after(afterSeq).forEach(observer);
    this.#observers.add(observer);
    return () => this.#observers.delete(observer);
  }

  getRecentFacts(): readonly RecordedFact[] {
    return this.#ring.all();
  }

  emit(fact: Fact, service = "edge", wallMs = 0): void {
    const record = { seq: ++this.#seq, service, wallMs, fact };
    this.#ring.push(record);
    for (const observer of [...this.#observers]) observer(record);
  }
}

/** Returns the events (facts) that the state machine emits at each stage of one handoff, for the given request id. */
export function makeHandoffFacts(request: string): {
  readonly accepted: Fact;
  readonly began: Fact;
  readonly passed: Fact;
  readonly spawned: Fact;
  readonly live: Fact;
  readonly done: Fact;
  readonly failed: Fact;
  readonly dropped: Fact;
} {
  const [requests, source] = [[request], "api"] as const;
  const handoff = { handoff: 1, from: 0, to: 1, requests };
  return {
    accepted: { kind: "trigger_accepted", source, requests },
    began: { kind: "handoff_began", ...handoff, source },
    passed: {
      kind: "preflight_passed",
      cached: false,
      tookMs: 80,
      bootstrapDigest: "b".repeat(64),
      binaryDigest: "c".repeat(64),
    },
    spawned: { kind: "epoch_spawned", epoch: 1, attempt: 2, pid: 42 },
    live: { kind: "handoff_live", ...handoff, tookMs: 300 },
    done: { kind: "handoff_done", ...handoff, drainedMs: 900 },
    failed: {
      kind: "handoff_failed",
      ...handoff,
      refusal: { name: "bootstrap_invalid", detail: "envoy.yaml: no such field" },
      tookMs: 90,
    },
    dropped: { kind: "trigger_dropped", source, requests, refusal: { name: "stopping", detail: "epochd stops" } },
  };
}
