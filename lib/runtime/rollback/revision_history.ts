import { TaskQueue } from "../../base/task_queue.ts";
import { type Epoch, extractEnvoyReleaseNumber, type Plan } from "../../core/model/epoch.ts";
import type { PodSlot } from "../../core/model/pod_slot.ts";
import type { RecordedFact } from "../../observe/record.ts";
import type { AppliedChange } from "../configuration/configuration.ts";
import type { RollbackServices } from "./ports.ts";
import {
  markRolledBack,
  type Revision,
  type RevisionContent,
  type ServiceRevision,
  summariseChanges,
} from "./revision.ts";
import { getNextId, type JournalStore, listRevisions, putEntries } from "../journal/journal.ts";
import type { SerializedConfig } from "../../config/fields/serialize.ts";
import { isSamePlan } from "../../core/model/inputs.ts";
import type { TriggerSource } from "../../core/model/desired.ts";

/** Why a revision is added. */
export interface Cause extends Pick<Revision, "source" | "who" | "reason"> {
  /** When the change began, in Unix milliseconds. */
  readonly wallMs: number;
  /** Equal for all the handoffs of one change, which share a revision. */
  readonly changeId?: string;
  /** Precedes the summary of the differences. */
  readonly title?: string;
  /** The revision that `epochd rollback` restores. */
  readonly targetId?: number;
}

export interface RevisionHistoryOptions {
  readonly journal: JournalStore;
  readonly services: Pick<RollbackServices, "getService" | "hashBinary">;
  readonly getSettings: () => SerializedConfig;
  readonly findRequester: (
    source: TriggerSource | "join",
    requests: readonly string[],
  ) => { readonly who: string; readonly peer?: string; readonly reason?: string };
}

/** A start or handoff whose epoch is not LIVE yet. */
interface Attempt {
  readonly source: TriggerSource | "join" | "start";
  readonly requests: readonly string[];
  readonly wallMs: number;
}

interface TrackedService {
  /** The epoch that last became LIVE. */
  epoch?: Epoch;
  attempt?: Attempt;
  /** The change that added the service, until it is LIVE. */
  addedBy?: Cause;
  /** The failed probation that is being rolled back. */
  failure?: { readonly why: string; readonly wallMs: number };
}

/** Adds a revision whenever a change takes effect. */
export class RevisionHistory {
  readonly #services = new Map<string, TrackedService>();
  readonly #causesByRequest = new Map<string, Cause>();
  readonly #queue = new TaskQueue();
  /** The revision that this supervisor added last, and the services whose handoffs it includes. */
  #newest: { readonly id: number; readonly cause: Cause; readonly atMs: number; services: Set<string> } | undefined;

  constructor(private readonly options: RevisionHistoryOptions) {}

  /** The journal behind the revisions that still wait for a binary's hash, so that IDs follow the order of events. */
  readonly journal: JournalStore = {
    read: () => this.#queue.run(() => this.options.journal.read()),
    update: (change) => this.#queue.run(() => this.options.journal.update(change)),
  };

  /** Returns the revisions, newest first. */
  async list(): Promise<readonly Revision[]> {
    return listRevisions(await this.journal.read());
  }

  /** Returns what runs now. */
  readRunning(): Promise<RevisionContent> {
    return this.#captureRunning()();
  }

  readonly observe = ({ service: name, wallMs, fact }: RecordedFact): void => {
    switch (fact.kind) {
      case "handoff_began":
        this.#track(name).attempt = { source: fact.source, requests: fact.requests, wallMs };
        return;
      case "start_began": {
        // A takeover between slots has already been announced as a handoff.
        const { source = "start" } = this.#track(name).attempt ?? {};
        if ((source !== "start" && source !== "join") || (fact.cause !== "first" && fact.cause !== "join")) return;
        this.#track(name).attempt = { source: fact.cause === "join" ? "join" : "start", requests: [], wallMs };
        return;
      }
      case "handoff_live":
        // After a hand-back, or for a request that has joined a handoff, no epoch has taken the cause.
        return void this.#takeCause(fact.requests);
      case "epoch_live":
        return this.#onEpochLive(name, wallMs);
      case "handoff_failed":
        this.#track(name).attempt = undefined;
        return this.#onRequestsFailed(fact.requests);
      case "trigger_dropped":
      case "request_fulfilled":
        return this.#onRequestsFailed(fact.requests);
      case "probation_ended":
        this.#track(name).failure = fact.isRolledBack ? { why: fact.why, wallMs } : undefined;
        return;
      case "standby_began":
      case "ended":
        return void this.#services.delete(name);
      case "successor_vanished":
        // The peer may have added a revision that no longer runs.
        return void this.recordIfServing({ source: "recovery", who: "epochd", wallMs });
    }
  };

  /** Records a change of the settings now, or together with the epochs that it starts. */
  onSettingsChanged({ options: { source, who, reason }, wallMs, requests, added }: AppliedChange): void {
    const cause = { source, who, reason, wallMs, changeId: crypto.randomUUID() };
    this.expect(cause, requests, added);
    const hasHandoffBegun = [...this.#services.values()].some(({ attempt }) =>
      attempt?.requests.some((one) => requests.includes(one))
    );
    if (!hasHandoffBegun) void this.recordIfServing(cause);
  }

  /** Attributes the epochs of these requests and of these added services to `cause`. */
  expect(cause: Cause, requests: readonly string[], addedServices: readonly string[] = []): void {
    for (const request of requests) this.#causesByRequest.set(request, cause);
    for (const name of addedServices) this.#track(name).addedBy = cause;
  }

  /** Adds a revision if what runs has changed. Does nothing on standby or after a peer has taken over. */
  async recordIfServing(cause: Cause): Promise<void> {
    const { services } = this.options;
    if ([...this.#services.keys()].some((name) => services.getService(name)?.newest)) await this.#record(cause);
  }

  #track(name: string): TrackedService {
    if (!this.#services.has(name)) this.#services.set(name, {});
    return this.#services.get(name)!;
  }

  /** Records the dynamic settings of a change whose handoff has failed. */
  #onRequestsFailed(requests: readonly string[]): void {
    const cause = this.#takeCause(requests);
    if (cause !== undefined && cause.source !== "rollback") void this.recordIfServing(cause);
  }

  #takeCause(requests: readonly string[]): Cause | undefined {
    const causes = requests.map((request) => this.#causesByRequest.get(request));
    for (const request of requests) this.#causesByRequest.delete(request);
    return causes.findLast((cause) => cause !== undefined);
  }

  #onEpochLive(name: string, wallMs: number): void {
    const [tracked, service] = [this.#track(name), this.options.services.getService(name)];
    const epoch = service?.newest;
    if (service === undefined || epoch === undefined) return;
    const { attempt, failure } = tracked;
    const isAutomaticRollback = failure !== undefined && isSamePlan(epoch.plan, service.state.lastGood) &&
      attempt?.source !== "rollback";
    const requested = this.#takeCause(attempt?.requests ?? []);
    const cause = isAutomaticRollback
      ? { source: "probation", who: "epochd", title: "automatic rollback", reason: failure.why, wallMs: failure.wallMs }
      : requested ?? tracked.addedBy ?? this.#buildCause(attempt, epoch.plan, wallMs);
    this.#services.set(name, { epoch });
    void this.#record(cause, name);
  }

  #buildCause(attempt: Attempt | undefined, plan: Plan, nowMs: number): Cause {
    const { source = "recovery", requests = [], wallMs = nowMs } = attempt ?? {};
    if (source === "start") return { source, who: "epochd run", title: "start", wallMs, changeId: source };
    const { who, peer, reason } = this.options.findRequester(source, requests);
    // Several services may watch the same file.
    const changeId = source === "bootstrap" ? plan.bootstrap : source === "binary" ? plan.binaryPath : undefined;
    return { source, who: peer ?? who, reason, wallMs, changeId };
  }

  /** Notes what runs now. The returned function completes it with the binaries' hashes, which can take a while. */
  #captureRunning(): () => Promise<RevisionContent> {
    const written = this.options.getSettings();
    const epochs = Object.keys(written.services).map((name) => [name, this.#services.get(name)?.epoch] as const);
    return async () => {
      const services: Record<string, ServiceRevision> = {};
      for (const [name, epoch] of epochs) {
        if (epoch === undefined) continue;
        const { plan: { bootstrap, flags, binary: digest, binaryPath: path }, version } = epoch;
        const sha256 = await this.options.services.hashBinary(name, digest);
        const binary = { sha256, path, version: extractEnvoyReleaseNumber(version) };
        services[name] = { bootstrap, binary, flags, slot: written.services[name]!.slot as PodSlot };
      }
      return { written, services };
    };
  }

  /** @param service The service that has a new epoch, if any. */
  #record(cause: Cause, service?: string): Promise<void> {
    const readRunning = this.#captureRunning();
    const atMs = Date.now();
    return this.#queue.run(async () => {
      const running = await readRunning();
      await this.#write((before, id) => {
        const content = withServicesStillStarting(running, before[0]);
        if (before[0] !== undefined && isSameContent(before[0], content)) return before;
        const isRollback = service !== undefined && (cause.source === "probation" || cause.source === "rollback");
        const revisions = isRollback
          ? markRolledBack(before, service, content.services[service]!, cause.targetId)
          : before;
        if (this.#belongsToNewest(revisions, cause, service)) return this.#extendNewest(revisions, content, service);
        this.#newest = { id, cause, atMs, services: new Set(service === undefined ? [] : [service]) };
        return [{ ...buildRevision(id, cause, content, revisions[0]), at: new Date(atMs).toISOString() }, ...revisions];
      });
    });
  }

  /** Whether the newest revision is from the same change, which affects several services. */
  #belongsToNewest([head]: readonly Revision[], cause: Cause, service: string | undefined): boolean {
    const newest = this.#newest;
    if (newest === undefined || newest.id !== head?.id || newest.services.has(service ?? "")) return false;
    if (cause.changeId !== undefined) return cause.changeId === newest.cause.changeId;
    return cause.source === newest.cause.source && cause.source !== "probation" && cause.wallMs <= newest.atMs;
  }

  #extendNewest(revisions: readonly Revision[], content: RevisionContent, service: string | undefined) {
    const { id, cause, services } = this.#newest!;
    if (service !== undefined) services.add(service);
    return [{ ...buildRevision(id, cause, content, revisions[1]), at: revisions[0]!.at }, ...revisions.slice(1)];
  }

  #write(change: (revisions: readonly Revision[], nextId: number) => readonly Revision[]): Promise<void> {
    return this.options.journal.update((journal) =>
      putEntries(journal, ...change(listRevisions(journal), getNextId(journal)))
    );
  }
}

function isSameContent(one: RevisionContent, other: RevisionContent): boolean {
  return summariseChanges(one, other).length === 0 && Object.keys(other.services).every((name) => name in one.services);
}

/** Assumes that a service that is not LIVE yet will run what it ran under the previous supervisor. */
function withServicesStillStarting(running: RevisionContent, newest: Revision | undefined): RevisionContent {
  const earlier = Object.entries(newest?.services ?? {}).filter(([name]) => name in running.written.services);
  return { ...running, services: { ...Object.fromEntries(earlier), ...running.services } };
}

function buildRevision(
  id: number,
  cause: Cause,
  content: RevisionContent,
  previous: Revision | undefined,
): Omit<Revision, "at"> {
  const { source, who, reason, title } = cause;
  const parts = [...(title === undefined ? [] : [title]), ...(previous ? summariseChanges(previous, content) : [])];
  return {
    kind: "revision",
    id,
    source,
    who,
    reason,
    why: parts.join(", ") || "start",
    ...content,
  };
}
