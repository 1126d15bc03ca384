import { isDeepStrictEqual } from "node:util";
import { NamedFilesWatch } from "../adapters/bootstrap/named_files_watch.ts";
import type { ServiceConfig } from "../settings/service_config.ts";
import { findFlagValue } from "../config/rules/envoy_args.ts";
import type { SupervisorFact } from "../observe/log/supervisor_fact.ts";
import type { Service } from "../runtime/service/service.ts";
import { decodeFlags, desiredPlan, NO_CONTENT, type WatchedFile } from "../core/model/inputs.ts";
import { ServiceContents } from "../adapters/rollback/contents.ts";

/** What is observed: the bootstrap, the binary, or the `files` that the bootstrap references. */
type WatchTarget = WatchedFile | "files";
const WATCH_TARGETS: readonly WatchTarget[] = ["bootstrap", "binary", "files"];

/**
 * Observes one service's files, and submits their changes to the service. The bootstrap and the binary are observed
 * even if their changes are not applied, so that the status can say that they are pending.
 */
export class Watches {
  readonly #open = new Map<WatchTarget, () => void>();
  readonly #others: (() => void)[] = [];
  #referenced: NamedFilesWatch | undefined;

  constructor(
    private config: ServiceConfig,
    private readonly service: Service,
    private readonly contents: ServiceContents,
    private readonly emit: (fact: SupervisorFact) => void,
  ) {
    service.onPlanChange(() => void this.#followPlans());
  }

  /** Registers the close function of another watch, to be called by `close`. */
  addCloseCallback(close: () => void): void {
    this.#others.push(close);
  }

  start(): void {
    for (const target of WATCH_TARGETS) this.#startWatch(target);
  }

  /** Applies new settings, restarting only the watches that they affect. */
  applyConfig(config: ServiceConfig): void {
    const before = this.config;
    this.config = config;
    for (const target of WATCH_TARGETS) {
      if (isDeepStrictEqual(getWatchSettings(target, before), getWatchSettings(target, config))) continue;
      this.#open.get(target)?.();
      if (target !== "files") this.service.submit({ kind: "unwatched", subject: target });
      this.#startWatch(target);
    }
  }

  close(): void {
    for (const close of [...this.#open.values(), ...this.#others.splice(0)]) close();
    this.#open.clear();
  }

  #startWatch(subject: WatchTarget): void {
    const { service, contents } = this;
    const { path, isWatched } = getWatchSettings(subject, this.config);
    if (subject === "files") return isWatched ? this.#watchReferencedFiles() : void this.#open.delete(subject);
    const { close } = contents.createWatcher(subject, path).watch(
      path,
      (content) => service.submit({ kind: "content", subject, content, jitter: Math.random() }),
      (mode, why) => isWatched && service.submit({ kind: "watch", subject, mode, why }),
    );
    this.#open.set(subject, close);
  }

  #watchReferencedFiles(): void {
    const { service } = this;
    const watch = this.#referenced = new NamedFilesWatch({
      onWatchListChange: (files) => this.emit({ kind: "referenced_files_watched", service: service.name, files }),
      onFileChange: (path) => service.submit({ kind: "referenced_file_changed", path, jitter: Math.random() }),
    });
    this.#open.set("files", () => {
      this.#referenced = undefined;
      watch.close();
    });
    void this.#followPlans();
  }

  /** The serving plan counts too, because it becomes the desired one again if a refused edit is reverted. */
  async #followPlans(): Promise<void> {
    if (this.#referenced === undefined) return;
    const { snapshots } = this.contents;
    const listPlans = () => [desiredPlan(this.service.state), this.service.newest?.plan ?? []].flat();
    for (const { bootstrap } of listPlans()) await snapshots.find(bootstrap);
    const texts = listPlans().filter(({ flags }) => flags !== NO_CONTENT).flatMap(({ bootstrap, flags }) => [
      new TextDecoder().decode(snapshots.get(bootstrap)?.bytes),
      findFlagValue(decodeFlags(flags).envoyArgs, "--config-yaml") ?? "",
    ]);
    this.#referenced?.follow([...new Set(texts)]);
  }
}

function getWatchSettings(target: WatchTarget, config: ServiceConfig): { path: string; isWatched: boolean } {
  if (target === "files") return { path: "", isWatched: config.watchFiles };
  return target === "bootstrap"
    ? { path: config.envoyConfig, isWatched: config.watchConfig }
    : { path: config.envoyPath, isWatched: config.watchBinary };
}
