import {
  buildRefusedChangeOutcome,
  type ChangeDone,
  type ChangeRefused,
  type ServiceOutcome,
} from "../../config/rules/change.ts";
import { type ChangeOptions, Configuration } from "../configuration/configuration.ts";
import { type Refusal, refusal } from "../../core/model/refusal.ts";
import type { RequestedChange, RequestOptions } from "../../core/model/desired.ts";
import { RevisionHistory } from "./revision_history.ts";
import type { RollbackServices } from "./ports.ts";
import { Service } from "../service/service.ts";
import { compareFlags, compareServiceRevisions, type ServiceDifference, type ServiceRevision } from "./revision.ts";
import { chooseTarget, type Target } from "./target.ts";
import { TaskQueue } from "../../base/task_queue.ts";
import { desiredPlan, isSamePlan, toInputs } from "../../core/model/inputs.ts";
import { findChangeInProgress, withWatchedContent } from "../../core/desired/plans.ts";
import { findSignatureBypasses } from "../../config/rules/signature_bypass.ts";
import { formatStaticRefusal } from "../../config/rules/static_refusal.ts";

export interface RollbackRequest extends Omit<ChangeOptions, "source" | "persist">, RequestOptions {
  /** Matches `TARGET_PATTERN`. By default, the last change is undone. */
  readonly to?: string;
  readonly service?: string;
  /** Whether a dry run may return the content of bootstraps, which can hold secrets. */
  readonly mayReadBootstraps?: boolean;
}

/** `changes` lists the flags that are restored. Their settings keep their values. */
export interface RollbackDone extends ChangeDone {
  /** The ID of the restored revision. Absent if `to` names a binary. */
  readonly revision?: number;
  /** The services that get a new epoch. */
  readonly differences: Readonly<Record<string, ServiceDifference>>;
  /** The services that keep their epoch, because the change that is undone has not served yet. */
  readonly cancelled: readonly string[];
}

export interface RollbackOptions {
  readonly configuration: Pick<Configuration, "running" | "summary" | "checkPreconditions" | "recordRefusal">;
  readonly history: RevisionHistory;
  readonly services: RollbackServices;
}

/** One service's part of a rollback that has passed its checks. */
interface Step {
  readonly service: string;
  readonly from: ServiceRevision;
  readonly to: ServiceRevision;
  readonly change: RequestedChange;
}

/** Implements `epochd rollback`: chooses and checks a plan for each service, and asks the core to make that desired. */
export class Rollback {
  readonly #queue = new TaskQueue();
  /** What the last rollback was asked to restore. */
  #last: Pick<RollbackRequest, "to" | "service"> = {};

  constructor(private readonly options: RollbackOptions) {}

  /** Checks and starts a rollback. Resolves without waiting for its handoffs. */
  run(request: RollbackRequest): Promise<RollbackDone | ChangeRefused> {
    return this.#queue.run(async () => {
      const { configuration } = this.options;
      const outcome = configuration.checkPreconditions(request) ?? await this.#run(request);
      if (outcome.kind === "refused" && !request.dryRun) {
        configuration.recordRefusal(outcome, { ...request, source: "rollback" });
      }
      return outcome;
    });
  }

  async #run(request: RollbackRequest): Promise<RollbackDone | ChangeRefused> {
    const { configuration, history, services } = this.options;
    const all = Object.keys(configuration.running.config.services);
    if (request.service !== undefined && !all.includes(request.service)) {
      return buildRefusedChangeOutcome(
        "unknown_service",
        `no service ${request.service}, expected one of: ${all.join(", ")}`,
      );
    }
    const names = all.filter((name) => (request.service ?? name) === name && services.getService(name)?.newest);
    if (names.length === 0) return refuseForNow(`service ${request.service ?? all[0]} ${NOT_SERVING}`);
    const live = names.map((name) => ({ name, ...describeActivity(services.getService(name)!) }));
    // A repeated request must not undo one more change. With a cold restart it is the remedy for a hung epoch.
    if (request.to === undefined && live.some(({ isRollingBack }) => isRollingBack)) {
      const mayRepeat = request.cold && this.#last.to !== undefined && live.some(({ isRequested }) => isRequested);
      if (mayRepeat) return await this.#run({ ...request, ...this.#last });
      if (!request.cold) return refuseForNow("another rollback is in progress; see `epochd status`");
    }
    const changing = live.filter(({ isChanging, isRollingBack }) => isChanging && !isRollingBack).map(({ name }) =>
      name
    );
    const [{ services: plans }, revisions] = await Promise.all([history.readRunning(), history.list()]);
    const running = Object.fromEntries(Object.entries(plans).filter(([name]) => names.includes(name)));
    const target = await chooseTarget(request.to, running, changing, revisions, services);
    if (target.kind === "refused") return target;
    const steps: Step[] = [];
    for (const [service, to] of Object.entries(target.plans)) {
      const step = { service, from: running[service]!, to };
      const change = await this.#check(step, request, target);
      if (change.kind === "refused") return change;
      steps.push({ ...step, change });
    }
    return await this.#start(steps, request, target);
  }

  async #check(
    { service, from, to }: Omit<Step, "change">,
    { force, cold }: RollbackRequest,
    { revision }: Target,
  ): Promise<RequestedChange | ChangeRefused> {
    const { services, configuration } = this.options;
    const refuse = ({ name, detail }: Refusal) => {
      const target = revision === undefined ? "this binary" : `revision ${revision.id}`;
      const text = `nothing was changed: cannot roll back service ${service} to ${target}: ${detail}`;
      return buildRefusedChangeOutcome("preflight_failed", text, { service, refusal: name });
    };
    // The other container has its own binary and flags, and runs its own preflight.
    if (isInOtherSlot({ from, to })) {
      if (await services.readBootstrap(service, to.bootstrap)) return { kind: "hand_back", bootstrap: to.bootstrap };
      return refuse(refusal("bootstrap_missing", "the snapshot of its bootstrap no longer exists"));
    }
    const diff = { changes: compareFlags(service, from, to), added: [], removed: [] };
    const fields = findSignatureBypasses(configuration.running.written, diff);
    if (fields.length > 0) {
      return buildRefusedChangeOutcome("static_parameter", formatStaticRefusal(fields), { fields });
    }
    const serving = services.getService(service)?.newest?.plan;
    const isServing = serving?.bootstrap === to.bootstrap && serving.flags === to.flags &&
      await services.hashBinary(service, serving.binary) === to.binary.sha256;
    const plan = isServing ? toInputs(serving) : await services.checkRollback(service, to, { force, cold });
    return "name" in plan ? refuse(plan) : { kind: "rollback", to: plan };
  }

  async #start(steps: readonly Step[], request: RollbackRequest, { revision }: Target): Promise<RollbackDone> {
    const { configuration, history, services: ports } = this.options;
    const { who, reason, force, cold, dryRun = false } = request;
    const title = `rollback to ${revision?.id ?? request.to}`;
    const cause = {
      source: "rollback",
      who,
      reason,
      wallMs: Date.now(),
      title,
      changeId: crypto.randomUUID(),
      targetId: revision?.id,
    };
    if (!dryRun) this.#last = { to: revision?.id.toString() ?? request.to, service: request.service };
    const services: Record<string, ServiceOutcome> = {};
    const differences: Record<string, ServiceDifference> = {};
    const cancelled: string[] = [];
    for (const step of steps) {
      const { service, change } = step;
      const live = ports.getService(service);
      const isServing = change.kind === "rollback" && isSamePlan(change.to, live?.newest?.plan);
      if (isServing && live && isSamePlan(change.to, desiredPlan(withWatchedContent(live.state, live.settings)))) {
        continue;
      }
      const id = dryRun ? undefined : await ports.request(service, { ...change, force, cold });
      if (id !== undefined) history.expect(cause, [id]);
      if (isServing) cancelled.push(service);
      else differences[service] = await this.#describe(step, request);
      const connections = dryRun && !isServing ? await ports.countActiveConnections(service) : undefined;
      services[service] = { action: isServing ? "none" : "hot_restart", request: id, connections };
    }
    const changes = steps.filter((step) => !isInOtherSlot(step)).flatMap(({ service, from, to }) =>
      compareFlags(service, from, to)
    );
    const verdict = Object.keys(differences).length > 0
      ? "hot_restart"
      : cancelled.length > 0
      ? "dynamic"
      : "unchanged";
    const { digest, differences: unsaved } = configuration.summary();
    const persisted = configuration.running.config.configPath !== undefined && unsaved === undefined;
    return {
      kind: "done",
      dryRun,
      verdict,
      changes,
      services,
      digest,
      persisted,
      revision: revision?.id,
      differences,
      cancelled,
    };
  }

  async #describe({ service, from, to }: Step, request: RollbackRequest): Promise<ServiceDifference> {
    const { services } = this.options;
    const difference = compareServiceRevisions(from, to);
    if (!request.dryRun || difference.bootstrap === undefined) return difference;
    const diff = request.mayReadBootstraps
      ? (await import("./bootstrap_diff.ts")).diffBootstraps(
        await services.readBootstrap(service, from.bootstrap),
        await services.readBootstrap(service, to.bootstrap),
      )
      : { whyNoDiff: "a bootstrap can hold secrets, so it is shown only over the unix socket" };
    return { ...difference, bootstrap: { ...difference.bootstrap, ...diff } };
  }
}

const NOT_SERVING = "has no serving epoch here; if another pod or slot is serving, run the command there";

function describeActivity({ state, settings }: Pick<Service, "state" | "settings">) {
  const isRequested = state.requests.some(({ source }) => source === "rollback") ||
    state.handBack?.handoff.source === "rollback";
  const isAutomatic = state.probation?.step.kind === "rolling_back";
  return {
    isRequested,
    isRollingBack: isRequested || isAutomatic,
    isChanging: findChangeInProgress(state, settings) !== undefined,
  };
}

function isInOtherSlot({ from, to }: Pick<Step, "from" | "to">): boolean {
  return from.slot !== undefined && to.slot !== undefined && from.slot !== to.slot;
}

function refuseForNow(why: string): ChangeRefused {
  return buildRefusedChangeOutcome("rollback_not_now", `nothing was changed: ${why}`);
}
