import { type Refusal, refusal } from "../core/model/refusal.ts";
import type { EventData } from "../core/model/event.ts";
import type { ExitCode, Fact } from "../core/model/fact.ts";
import type { StreamedFact } from "../observe/log/supervisor_fact.ts";
import { FactBuffer, type Observer, type RecordedFact } from "../observe/record.ts";
import type { Control, RestartOptions, SupervisorStatus } from "./control.ts";
import type { Clock } from "./service/ports.ts";
import { Service, type ServiceOptions } from "./service/service.ts";

/** Number of facts buffered for late subscribers (`Last-Event-ID`). */
const FACT_BUFFER_SIZE = 1_000;

export interface SupervisorOptions {
  readonly version: string;
  readonly pid: number;
  readonly clock: Clock;
  readonly observers: readonly Observer[];
  readonly onBug: (where: string, error: unknown) => void;
  /**
   * True if this supervisor was started by an upgrade. A service that fails to start then stays with the old
   * supervisor, and the others continue.
   */
  readonly isUpgradeSuccessor?: boolean;
}

interface ServiceEntry {
  service: Service;
  /**
   * True if the service was added after startup or during an upgrade. Until it has been LIVE, its failure does not stop
   * the supervisor.
   */
  readonly isLate: boolean;
  wasLive: boolean;
  isRemoved: boolean;
  /** Another supervisor has taken over this service and may be about to take over the others. */
  wasTakenOver: boolean;
  /** Like `wasTakenOver`, but also with `when_superseded: wait`. */
  isSuperseded: boolean;
  code: ExitCode | undefined;
}

/** Runs a set of services, and gives their events (facts) sequence numbers and distributes them to observers. */
export class Supervisor implements Control {
  readonly #members = new Map<string, ServiceEntry>();
  readonly #observers: Set<Observer>;
  readonly #recentFacts = new FactBuffer(FACT_BUFFER_SIZE);
  readonly #startedAtMs: number;
  #seq = 0;
  #requests = 0;
  #stopping = false;
  #running = false;
  /**
   * Exit code of the first service that stopped, or of the first later failure if that code was 0. It becomes epochd's
   * exit code.
   */
  #code: ExitCode | undefined;
  readonly #finished: Promise<ExitCode>;
  #finish!: (code: ExitCode) => void;

  constructor(readonly options: SupervisorOptions) {
    this.#observers = new Set(options.observers);
    this.#finished = new Promise((resolve) => this.#finish = resolve);
    this.#startedAtMs = options.clock.wallMs();
  }

  /**
   * Registers a service. One added before `run` is started by `run`. One added later must be started with
   * `startService`.
   */
  add(options: Pick<ServiceOptions, "name" | "ports" | "settings" | "shownDigest">): Service {
    const { clock, onBug } = this.options;
    const member: ServiceEntry = {
      service: undefined!,
      isLate: this.#running || this.options.isUpgradeSuccessor === true,
      wasLive: false,
      isRemoved: false,
      wasTakenOver: false,
      isSuperseded: false,
      code: undefined,
    };
    const record = (fact: Fact, wallMs: number) => {
      if (fact.kind === "epoch_live") member.wasLive = true;
      if (fact.kind === "superseded") {
        member.wasTakenOver = fact.policy === "exit";
        member.isSuperseded = fact.policy !== "stand_by";
      } else if (fact.kind === "successor_vanished" || fact.kind === "epoch_spawned") {
        member.wasTakenOver = member.isSuperseded = false;
      }
      this.#bufferAndBroadcastFact(options.name, fact, wallMs);
    };
    const service = new Service({
      ...options,
      clock,
      record,
      onBug: (where, e) => onBug(`${options.name}: ${where}`, e),
    });
    member.service = service;
    this.#members.set(options.name, member);
    service.ended.then((code) => this.#onServiceStopped(options.name, member, code));
    return service;
  }

  /**
   * Starts all services and resolves to the exit code once all have stopped. When one service stops, the others are
   * stopped too, unless another supervisor took it over. They then keep serving until they are taken over as well.
   */
  run(): Promise<ExitCode> {
    this.#running = true;
    for (const { service } of [...this.#members.values()]) service.submit({ kind: "start" });
    return this.#finished;
  }

  /**
   * Starts a service that was added after `run`. Until it has been LIVE, its failure does not affect other services.
   */
  startService(name: string): void {
    this.#members.get(name)?.service.submit({ kind: "start" });
  }

  /** Drains and removes a service without affecting the others. */
  remove(name: string): void {
    const member = this.#members.get(name);
    if (member === undefined || member.isRemoved) return;
    member.isRemoved = true;
    if (member.code !== undefined) this.#members.delete(name);
    else member.service.submit({ kind: "stop", source: "removal from the configuration" });
  }

  /**
   * Returns a service's state. `leaving` means removed from the configuration but still draining. `ended` means
   * stopped, because the service never became LIVE or the supervisor is exiting.
   */
  getServiceState(name: string): "absent" | "running" | "leaving" | "ended" {
    const member = this.#members.get(name);
    if (member === undefined) return "absent";
    return member.isRemoved ? "leaving" : member.code === undefined ? "running" : "ended";
  }

  stop(source: string): void {
    const isFirst = !this.#stopping;
    this.#stopping = true;
    for (const { service, isRemoved } of this.#members.values()) {
      // A removed service is already draining, and a second stop request would cut its drain short.
      if (!(isFirst && isRemoved)) service.submit({ kind: "stop", source });
    }
  }

  #onServiceStopped(name: string, member: ServiceEntry, code: ExitCode): void {
    member.code = code;
    if (member.isRemoved) this.#members.delete(name);
    const affectsSupervisor = !member.isRemoved && (!member.isLate || member.wasLive);
    if (affectsSupervisor && this.#code === undefined) {
      this.#code = code;
      const isAlone = [...this.#members.values()].every((other) => other.code !== undefined);
      if (!isAlone && !member.wasTakenOver) this.stop("the exit of another service");
    } else if (affectsSupervisor && this.#code === 0) this.#code = code;
    const codes = [...this.#members.values()].map((other) => other.code);
    if (codes.some((other) => other === undefined)) return;
    this.#finish(this.#code ?? codes.find((other) => other !== 0) ?? 0);
  }

  /** Hot restarts every service, whether or not it changed, as SIGHUP does. */
  hotRestartAll(): void {
    for (const { service } of this.#members.values()) void service.request({ kind: "restart", source: "signal" });
  }

  reopenLogs(): void {
    this.#submitToAll({ kind: "reopen_logs" });
  }

  restart(name: string, { takeover, ...options }: RestartOptions) {
    const service = this.#members.get(name)?.service;
    if (service === undefined) return undefined;
    const id = this.createRequestId();
    void service.request(
      takeover ? { ...options, requests: [id] } : { kind: "restart", source: "api", id, ...options },
    );
    return { request: id };
  }

  /** Returns an id that the events about a request list in `requests`. */
  createRequestId(): string {
    return `r${this.options.pid}-${++this.#requests}`;
  }

  terminateDrainingEpoch(name: string, epoch: number): Refusal | undefined {
    const service = this.#members.get(name)?.service;
    return service === undefined
      ? refusal("not_terminated", `no service ${name}`)
      : service.terminateDrainingEpoch(epoch);
  }

  /** Whether other supervisors run every service that was LIVE here. A slot on standby does not count. */
  get isSuperseded(): boolean {
    return this.#isTrueOfLiveServices(({ isSuperseded }) => isSuperseded);
  }

  /** Whether this supervisor is superseded, and exits once its epochs have drained. */
  get isFullyTakenOver(): boolean {
    return this.#isTrueOfLiveServices(({ wasTakenOver }) => wasTakenOver);
  }

  #isTrueOfLiveServices(predicate: (member: ServiceEntry) => boolean): boolean {
    const members = [...this.#members.values()];
    return members.some(predicate) && members.every((member) => predicate(member) || !member.wasLive);
  }

  /** Calls back once every service has processed the events that are currently queued. */
  whenQueuesProcessed(onProcessed: () => void): void {
    let left = this.#members.size;
    if (left === 0) return onProcessed();
    for (const { service } of this.#members.values()) {
      service.whenQueueProcessed(() => {
        if (--left === 0) onProcessed();
      });
    }
  }

  status(): SupervisorStatus {
    const { version, pid } = this.options;
    const services = Object.fromEntries([...this.#members].map(([name, { service }]) => [name, service.status()]));
    return { version, pid, startedAtMs: this.#startedAtMs, stopping: this.#stopping, services };
  }

  getRecentFacts(): readonly RecordedFact[] {
    return this.#recentFacts.all();
  }

  subscribe(observer: Observer, afterSeq?: number): () => void {
    if (afterSeq !== undefined) {
      for (const record of this.#recentFacts.after(afterSeq)) observer(record);
    }
    this.#observers.add(observer);
    return () => this.#observers.delete(observer);
  }

  #submitToAll(event: EventData): void {
    for (const { service } of this.#members.values()) service.submit(event);
  }

  /**
   * Publishes a supervisor fact to event stream subscribers. Skips `options.observers`, which receive these facts
   * separately.
   */
  publish(fact: StreamedFact): void {
    const { clock, observers } = this.options;
    this.#bufferAndBroadcastFact("service" in fact ? fact.service : "", fact, clock.wallMs(), observers);
  }

  #bufferAndBroadcastFact(
    service: string,
    fact: RecordedFact["fact"],
    wallMs: number,
    skippedObservers: readonly Observer[] = [],
  ): void {
    const record = { seq: ++this.#seq, service, wallMs, fact };
    this.#recentFacts.push(record);
    for (const observer of this.#observers) {
      if (skippedObservers.includes(observer)) continue;
      try {
        observer(record);
      } catch (error) {
        this.options.onBug(`observer of ${fact.kind}`, error);
      }
    }
  }
}
