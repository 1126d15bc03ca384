import { readAndHashFile } from "../../base/content.ts";
import { resolveWithin } from "../../base/resolve_within.ts";
import { TaskQueue } from "../../base/task_queue.ts";
import { formatSettingValue } from "../../config/fields/format_value.ts";
import { buildRefusedChangeOutcome, type ChangeDone, type ChangeRefused } from "../../config/rules/change.ts";
import { diffConfigs } from "../../config/rules/lifecycle.ts";
import type { Refusal } from "../../core/model/refusal.ts";
import type { RecordedFact } from "../../observe/record.ts";
import type { RunningConfig } from "../configuration/change_check.ts";
import type { ChangeOptions, Configuration } from "../configuration/configuration.ts";
import type { RunningServices } from "../configuration/running_services.ts";
import type { Control } from "../control.ts";
import { compareServiceRevisions, type ServiceDifference } from "./differences.ts";
import type { PreparedRollback, RollbackServices } from "./ports.ts";
import {
  copyServiceSettings,
  getBootstrapDigest,
  markEpochRolledBack,
  markRolledBackTo,
  needsNewEpoch,
  type RevisionContent,
  type RevisionSettings,
  SERVICE_KEYS,
} from "./revision.ts";
import type { Cause, RevisionHistory } from "./revision_history.ts";
import { chooseTarget, refuseAsNotServing, type Target } from "./target.ts";

export interface RollbackRequest extends Omit<ChangeOptions, "source"> {
  /** Matches `TARGET_PATTERN`. By default, the last change is undone. */
  readonly to?: string;
  readonly service?: string;
  readonly cold?: boolean;
  /** Whether a dry run may return the content of bootstraps, which can hold secrets. */
  readonly mayReadBootstraps?: boolean;
}

export interface RollbackDone extends ChangeDone {
  /** The ID of the restored revision. Absent if `to` names a binary. */
  readonly revision?: number;
  /** The settings that differ in the revision, but keep their current values. */
  readonly kept?: readonly string[];
  /** The services that get a new epoch. */
  readonly differences: Readonly<Record<string, ServiceDifference>>;
}

export interface RollbackOptions {
  readonly configuration: Configuration;
  readonly history: RevisionHistory;
  readonly control: Pick<Control, "status" | "subscribe">;
  readonly services: RollbackServices & Pick<RunningServices, "preflight" | "countActiveConnections">;
  /** How long a rollback waits for a handoff that is in progress. */
  readonly busyTimeoutMs?: number;
}

/** A rollback that has passed all checks. */
interface CheckedRollback {
  readonly target: Target;
  /** What ran before it. */
  readonly running: RevisionContent;
  readonly newestId: number;
  readonly settingsBefore: RevisionSettings;
  readonly handoffs: Map<string, PreparedRollback>;
}

const BUSY_TIMEOUT_MS = 30_000;
const BUSY_POLL_MS = 20;

/** Implements `epochd rollback`: restores the settings of a revision, then its epochs with one handoff each. */
export class Rollback {
  readonly #queue = new TaskQueue();
  #finished: Promise<unknown> = Promise.resolve();
  /** The rollback whose handoffs have not ended. */
  #unfinished: Pick<RollbackRequest, "to" | "service"> | undefined;

  constructor(private readonly options: RollbackOptions) {}

  /** Resolves once the last rollback is in the history or, if its handoff has failed, its settings are reverted. */
  async whenFinished(): Promise<void> {
    await this.#finished;
  }

  /** Checks and starts a rollback. Resolves without waiting for its handoffs. */
  run(asked: RollbackRequest): Promise<RollbackDone | ChangeRefused> {
    return this.#queue.run(async () => {
      const request = await this.#waitForHandoffs(asked);
      if ("kind" in request) return request;
      const wallMs = Date.now();
      let checked!: CheckedRollback;
      const outcome = await this.options.configuration.restore(async (settings) => {
        const chosen = await this.#chooseTarget(request, settings);
        if ("kind" in chosen) return chosen;
        checked = chosen;
        const check = (requested: RunningConfig) => this.#check(chosen, requested, request);
        return { kind: "asked", sections: chosen.target.content.document, check };
      }, { ...request, source: "rollback" });
      if (outcome.kind === "refused") return outcome;
      if (request.dryRun === true) return await this.#buildResult(outcome, checked, {}, request);
      return await this.#start(outcome, checked, request, wallMs);
    });
  }

  /** Waits until the last change is known. Returns the request to carry out, or a refusal. */
  async #waitForHandoffs(request: RollbackRequest): Promise<RollbackRequest | ChangeRefused> {
    const refuse = (why: string) =>
      buildRefusedChangeOutcome("rollback_not_now", `nothing was changed: ${why}; see \`epochd status\``);
    // A repeated request must not undo one more change. With a cold restart it is the remedy for a hung epoch.
    if (this.#unfinished !== undefined && request.to === undefined) {
      return request.cold ? { ...request, ...this.#unfinished } : refuse("another rollback is in progress");
    }
    const isIdle = await this.#waitUntilIdle(request.service);
    return isIdle || request.cold ? request : refuse("a handoff or another rollback is still in progress");
  }

  /** The last change is only known once the handoff that is in progress has succeeded or failed. */
  async #waitUntilIdle(service: string | undefined): Promise<boolean> {
    const { control, busyTimeoutMs = BUSY_TIMEOUT_MS } = this.options;
    const deadlineMs = performance.now() + busyTimeoutMs;
    if (await resolveWithin(this.#finished.then(() => true), busyTimeoutMs) === undefined) return false;
    const isBusy = () =>
      Object.entries(control.status().services).some(([name, { phase, isDebouncing }]) =>
        (phase === "replacing" || isDebouncing) && (service ?? name) === name
      );
    while (isBusy()) {
      if (performance.now() > deadlineMs) return false;
      await new Promise((resolve) => setTimeout(resolve, BUSY_POLL_MS));
    }
    return true;
  }

  async #chooseTarget(request: RollbackRequest, settings: RunningConfig): Promise<CheckedRollback | ChangeRefused> {
    const { history, services } = this.options;
    const names = Object.keys(settings.written.services);
    if (!names.some((name) => services.getServingEpoch(name))) return refuseAsNotServing(names[0]!);
    const [running, revisions] = await Promise.all([history.readRunning(), history.list()]);
    // Settings whose handoff is queued or has failed are in no revision, but they are the last change.
    const current = { ...running, document: settings.document, written: settings.written };
    const target = await chooseTarget(request, current, revisions, services);
    if (target.kind === "refused") return target;
    return { target, running, newestId: revisions[0]?.id ?? 0, settingsBefore: settings, handoffs: new Map() };
  }

  /** Checks that the whole target can be restored, and fills `handoffs`. */
  async #check(
    { target, running, settingsBefore, handoffs }: CheckedRollback,
    requested: RunningConfig,
    { force = false, cold = false }: RollbackRequest,
  ): Promise<ChangeRefused | undefined> {
    const { services } = this.options;
    const overridden = refuseOverriddenSettings(target, requested);
    if (overridden !== undefined) return overridden;
    for (const [name, config] of Object.entries(requested.config.services)) {
      const wanted = target.content.services[name];
      if (wanted === undefined || (target.service ?? name) !== name) continue;
      if (!(name in settingsBefore.written.services)) {
        const obstacle = await checkBootstrapIsUnchanged(config.envoyConfig, getBootstrapDigest(wanted)) ??
          await services.preflight(name, config);
        if (obstacle !== undefined) return refuseTarget(target, name, obstacle);
        continue;
      }
      // A stored binary can have the same content as the installed one.
      const isOtherFile = target.revision === undefined && wanted.binary.path !== running.services[name]?.binary.path;
      if (!needsNewEpoch(running, target.content, name) && !isOtherFile) continue;
      if (services.getServingEpoch(name) === undefined) return refuseAsNotServing(name);
      const prepared = await services.prepareRollback(name, config, wanted, { force, cold });
      if ("detail" in prepared) return refuseTarget(target, name, prepared);
      handoffs.set(name, prepared);
    }
    return undefined;
  }

  async #start(
    done: ChangeDone,
    checked: CheckedRollback,
    request: RollbackRequest,
    wallMs: number,
  ): Promise<RollbackDone | ChangeRefused> {
    const { history, control } = this.options;
    const { target, handoffs } = checked;
    const title = `rollback to ${target.revision?.id ?? request.to}`;
    const { who, reason } = request;
    const cause: Cause = { source: "rollback", who, reason, wallMs, title, changeId: crypto.randomUUID() };
    history.expect(cause, [], Object.keys(done.services).filter((name) => done.services[name]!.action === "add"));
    const outcomes = trackHandoffs(control);
    const requests: Record<string, string> = {};
    let refused: ChangeRefused | undefined;
    for (const [name, handoff] of handoffs) {
      const started = await handoff.start();
      if (typeof started !== "string") {
        refused = refuseTarget(target, name, started, Object.keys(requests));
        break;
      }
      requests[name] = started;
      history.expect(cause, [started]);
    }
    this.#unfinished = { to: target.revision?.id.toString() ?? request.to, service: request.service };
    this.#finished = outcomes.listSucceeded(requests).then((succeeded) => {
      this.#unfinished = undefined;
      const failed = [...handoffs.keys()].filter((name) => !succeeded.includes(name));
      return this.#finish(checked, failed, cause, request);
    });
    if (Object.keys(requests).length === 0) await this.#finished;
    return refused ?? await this.#buildResult(done, checked, requests, request);
  }

  /** Reverts the settings of the services whose handoff has failed, and records what was restored. */
  async #finish(checked: CheckedRollback, failed: readonly string[], cause: Cause, request: RollbackRequest) {
    const { history, configuration } = this.options;
    const { target: { revision, content, service }, newestId, settingsBefore, handoffs } = checked;
    const isFailure = failed.length > 0 && failed.length === handoffs.size;
    if (failed.length > 0) {
      await configuration.restore(
        (now) => ({ kind: "asked", sections: revertSettings(now, settingsBefore, content, failed, isFailure) }),
        { source: "failed_rollback", who: "epochd", persist: request.persist },
      );
    }
    await history.update((revisions) => {
      if (isFailure) return revisions;
      if (revision !== undefined) {
        const isRestored = (part: string) => (service ?? part) === part && !failed.includes(part);
        return markRolledBackTo(revisions, revision, newestId, isRestored);
      }
      const [added, earlier] = [
        revisions.filter(({ id }) => id > newestId),
        revisions.filter(({ id }) => id <= newestId),
      ];
      return added.length === 0 ? revisions : [...added, ...markEpochRolledBack(earlier, content, service!)];
    });
    await history.recordIfServing(cause);
  }

  async #buildResult(
    done: ChangeDone,
    { target, running, handoffs }: CheckedRollback,
    requests: Readonly<Record<string, string>>,
    { dryRun, mayReadBootstraps }: RollbackRequest,
  ): Promise<RollbackDone> {
    const { services: ports } = this.options;
    const services = { ...done.services };
    const differences: Record<string, ServiceDifference> = {};
    for (const [name, { action }] of Object.entries(done.services)) {
      // The serving epoch already has these settings.
      if (action === "hot_restart") services[name] = { action: "dynamic" };
      if (!handoffs.has(name)) continue;
      const connections = dryRun ? await ports.countActiveConnections(name) : undefined;
      services[name] = { action: "hot_restart", request: requests[name], connections };
      const [from, to] = [running.services[name]!, target.content.services[name]!];
      const difference = differences[name] = compareServiceRevisions(from, to);
      if (!dryRun || difference.bootstrap === undefined) continue;
      const diff = mayReadBootstraps
        ? (await import("./bootstrap_diff.ts")).diffBootstraps(
          await ports.readSnapshot(name, from.snapshot),
          await ports.readSnapshot(name, to.snapshot),
        )
        : { whyNoDiff: "a bootstrap can hold secrets, so it is shown only over the unix socket" };
      differences[name] = { ...difference, bootstrap: { ...difference.bootstrap, ...diff } };
    }
    const verdict = handoffs.size > 0 ? "hot_restart" : done.verdict === "hot_restart" ? "dynamic" : done.verdict;
    return { ...done, verdict, services, revision: target.revision?.id, kept: target.kept, differences };
  }
}

/** Returns the document with the failed services' earlier settings. After a complete failure, with all of them. */
function revertSettings(
  now: RevisionSettings,
  before: RevisionSettings,
  restored: RevisionSettings,
  failed: readonly string[],
  isCompleteFailure: boolean,
) {
  const { changes, added, removed } = diffConfigs(restored.written, now.written);
  const sameServices = Object.keys(before.written.services).join() === Object.keys(now.written.services).join();
  // Keep what another request has changed in the meantime.
  if (isCompleteFailure && sameServices && changes.length + added.length + removed.length === 0) return before.document;
  return failed.filter((name) => name in now.written.services).reduce((settings, name) => {
    const keys = SERVICE_KEYS.filter((key) => !changes.some(({ field }) => field === `services.${name}.${key}`));
    return copyServiceSettings(settings, before, name, keys);
  }, now).document;
}

/** Refuses a revision whose settings came from other flags or environment variables than this supervisor's. */
function refuseOverriddenSettings({ content, revision }: Target, requested: RunningConfig): ChangeRefused | undefined {
  const texts = diffConfigs(requested.written, content.written).changes.map(({ field, running, asked }) =>
    `${field} is ${formatSettingValue(running)} and was ${formatSettingValue(asked)}`
  );
  if (texts.length === 0) return undefined;
  const detail = `nothing was changed: revision ${revision?.id} ran with other flags or environment variables (${
    texts.join(", ")
  }): restart epochd with the earlier values`;
  return buildRefusedChangeOutcome("static_parameter", detail);
}

/** A service that is added again starts from its configured bootstrap. */
async function checkBootstrapIsUnchanged(path: string, digest: string): Promise<Refusal | undefined> {
  const file = await readAndHashFile(path);
  if (file.kind === "read" && file.digest === digest) return undefined;
  return { name: "bootstrap_missing", detail: `it was removed, and ${path} has changed since: add it again by hand` };
}

function refuseTarget(
  { revision }: Target,
  service: string,
  { name, detail }: Refusal,
  alreadyStarted: readonly string[] = [],
): ChangeRefused {
  const state = alreadyStarted.length === 0
    ? "nothing was changed"
    : `only ${alreadyStarted.join(", ")} is rolled back`;
  const to = revision === undefined ? "this binary" : `revision ${revision.id}`;
  const text = `${state}: cannot roll back service ${service} to ${to}: ${detail}`;
  return buildRefusedChangeOutcome("preflight_failed", text, { service, refusal: name });
}

/** Starts to collect the outcomes of handoffs. Call it before the request, which may be dropped immediately. */
function trackHandoffs(control: Pick<Control, "subscribe">) {
  const isLiveByRequest = new Map<string, boolean>();
  const ended = new Set<string>();
  let onOutcome = () => {};
  const unsubscribe = control.subscribe(({ service, fact }: RecordedFact) => {
    if (fact.kind === "ended") ended.add(service);
    else if (fact.kind === "handoff_live" || fact.kind === "handoff_failed" || fact.kind === "trigger_dropped") {
      for (const request of fact.requests) isLiveByRequest.set(request, fact.kind === "handoff_live");
    } else return;
    onOutcome();
  });
  return {
    /** Waits for the request of each service, and resolves to the services whose new epoch is LIVE. */
    listSucceeded(requests: Readonly<Record<string, string>>): Promise<readonly string[]> {
      const entries = Object.entries(requests);
      const { promise, resolve } = Promise.withResolvers<readonly string[]>();
      onOutcome = () => {
        if (!entries.every(([service, request]) => isLiveByRequest.has(request) || ended.has(service))) return;
        unsubscribe();
        resolve(entries.filter(([, request]) => isLiveByRequest.get(request)).map(([service]) => service));
      };
      onOutcome();
      return promise;
    },
  };
}
