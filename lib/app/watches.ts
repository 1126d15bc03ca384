import { isDeepStrictEqual } from "node:util";
import { NamedFilesWatch } from "../adapters/bootstrap/named_files_watch.ts";
import type { ReferencedFile } from "../adapters/bootstrap/referenced_files.ts";
import { resolveWithin } from "../base/resolve_within.ts";
import type { ServiceConfig } from "../settings/service_config.ts";
import type { SupervisorFact } from "../observe/log/supervisor_fact.ts";
import type { Service } from "../runtime/service/service.ts";
import { desiredPlan, FILE_INPUTS, type Inputs, type WatchedFile } from "../core/model/inputs.ts";
import { listContentInUse } from "../core/desired/plans.ts";
import { ServiceContents } from "../adapters/rollback/contents.ts";

/** How long a preflight waits for the referenced files to be read. That includes the wait for a writer. */
const POLL_TIMEOUT_MS = 10_000;

/**
 * Observes one service's files, and submits their changes to the service. They are observed even if their changes are
 * not applied, so that the status can say that they are pending.
 */
export class Watches {
  readonly #open = new Map<WatchedFile, () => void>();
  readonly #others: (() => void)[] = [];
  #referenced: NamedFilesWatch | undefined;
  /** The files that each plan names, as its preflight has found them. */
  #named: readonly { readonly plan: Inputs; readonly files: readonly ReferencedFile[] }[] = [];

  constructor(
    private config: ServiceConfig,
    private readonly service: Service,
    private readonly contents: ServiceContents,
    private readonly emit: (fact: SupervisorFact) => void,
  ) {
    let serving: number | undefined;
    service.onPlanChange(() => {
      this.#followPlans();
      if (service.newest?.attempt !== serving) this.#referenced?.onNewEpoch();
      serving = service.newest?.attempt;
    });
  }

  /** Registers the close function of another watch, to be called by `close`. */
  addCloseCallback(close: () => void): void {
    this.#others.push(close);
  }

  start(): void {
    const { service } = this;
    for (const subject of FILE_INPUTS) this.#startWatch(subject);
    this.#referenced = new NamedFilesWatch({
      onWatchListChange: (files) => {
        if (this.config.watchFiles) this.emit({ kind: "referenced_files_watched", service: service.name, files });
      },
      onFileChange: (path, before, content) =>
        service.submit({ kind: "referenced_file_changed", path, before, content, jitter: Math.random() }),
      onFileCleared: (path) => service.submit({ kind: "referenced_file_cleared", path }),
    });
    this.#followPlans();
  }

  /** Applies new settings, restarting only the watches that they affect. */
  applyConfig(config: ServiceConfig): void {
    const before = this.config;
    this.config = config;
    for (const subject of FILE_INPUTS) {
      if (isDeepStrictEqual(getWatchSettings(subject, before), getWatchSettings(subject, config))) continue;
      this.#open.get(subject)?.();
      this.service.submit({ kind: "unwatched", subject });
      this.#startWatch(subject);
    }
  }

  /**
   * Records the files that a plan names, and polls all files. Without inotify, a change would otherwise be noticed after
   * the spawn, and seem to be missing from the epoch that has loaded it.
   *
   * @returns The problem of a file that is still being written.
   */
  async onPreflight(plan: Inputs, files: readonly ReferencedFile[]): Promise<string | undefined> {
    const inUse = listContentInUse(this.service.state, "bootstrap");
    const others = this.#named.filter((one) => inUse.includes(one.plan.bootstrap) && !namesSameFiles(one.plan, plan));
    this.#named = [...others, { plan, files }];
    this.#followPlans(this.service.newest === undefined ? plan : undefined);
    // Clients are waiting for a start.
    if (this.#referenced === undefined || this.service.newest === undefined) return undefined;
    return await resolveWithin(this.#referenced.poll(), POLL_TIMEOUT_MS);
  }

  close(): void {
    for (const close of [...this.#open.values(), ...this.#others.splice(0)]) close();
    this.#open.clear();
    this.#referenced?.close();
    this.#referenced = undefined;
  }

  #startWatch(subject: WatchedFile): void {
    const { service, contents } = this;
    const { path, isWatched } = getWatchSettings(subject, this.config);
    const { close } = contents.createWatcher(subject, path).watch(
      path,
      (content) => service.submit({ kind: "content", subject, content, jitter: Math.random() }),
      (mode, why) => isWatched && service.submit({ kind: "watch", subject, mode, why }),
    );
    this.#open.set(subject, close);
  }

  /** Watches the files of the plans that serve or are about to, and of the desired one, which one of them may fix. */
  #followPlans(starting?: Inputs): void {
    const { state, state: { phase }, newest } = this.service;
    const next = phase.kind === "replacing" ? phase.handoff.plan : "goal" in phase ? phase.goal.plan : undefined;
    const plans = [desiredPlan(state), newest?.plan, next, starting].filter((plan) => plan !== undefined);
    const named = this.#named.filter((one) => plans.some((plan) => namesSameFiles(plan, one.plan)));
    this.#referenced?.follow(named.flatMap(({ files }) => files));
  }
}

function namesSameFiles(one: Inputs, other: Inputs): boolean {
  return one.bootstrap === other.bootstrap && one.flags === other.flags;
}

function getWatchSettings(subject: WatchedFile, config: ServiceConfig): { path: string; isWatched: boolean } {
  return subject === "bootstrap"
    ? { path: config.envoyConfig, isWatched: config.watchConfig }
    : { path: config.envoyPath, isWatched: config.watchBinary };
}
