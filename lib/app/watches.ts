import { NamedFilesWatch } from "../adapters/bootstrap/named_files_watch.ts";
import type { ServiceConfig } from "../settings/service_config.ts";
import { findFlagValue } from "../config/rules/envoy_args.ts";
import type { WatchedFile } from "../core/model/event.ts";
import type { SupervisorFact } from "../observe/log/supervisor_fact.ts";
import { EarlyPreflight } from "../runtime/service/early_preflight.ts";
import type { Service } from "../runtime/service/service.ts";
import type { ServiceAdapters } from "./assemble.ts";

/** What is watched: the bootstrap, the binary, or the `files` that the bootstrap references. */
type WatchTarget = WatchedFile | "files";
const WATCH_TARGETS: readonly WatchTarget[] = ["bootstrap", "binary", "files"];

/** Watches one service's bootstrap, binary and referenced files, and submits their changes to the service. */
export class Watches {
  readonly #open = new Map<WatchTarget, () => void>();
  readonly #others: (() => void)[] = [];

  constructor(
    private config: ServiceConfig,
    private readonly service: Service,
    private readonly adapters: ServiceAdapters,
    private readonly emit: (fact: SupervisorFact) => void,
  ) {}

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
      if (this.#serializeWatchSettings(target, before) === this.#serializeWatchSettings(target, config)) continue;
      const close = this.#open.get(target);
      if (close !== undefined) {
        close();
        this.#open.delete(target);
        if (target !== "files") this.service.submit({ kind: "unwatched", subject: target });
      }
      this.#startWatch(target);
    }
  }

  close(): void {
    for (const close of [...this.#open.values(), ...this.#others.splice(0)]) close();
    this.#open.clear();
  }

  /** Returns a key that changes whenever the watch must be restarted, or undefined if the watch is disabled. */
  #serializeWatchSettings(target: WatchTarget, config: ServiceConfig): string | undefined {
    const path = this.#getWatchedPath(target, config);
    if (path === undefined) return undefined;
    const more = { bootstrap: [], binary: [config.envoyPath], files: config.envoyArgs }[target];
    return JSON.stringify([path, more]);
  }

  #getWatchedPath(target: WatchTarget, config: ServiceConfig): string | undefined {
    switch (target) {
      case "bootstrap":
        return config.watchConfig ? config.envoyConfig : undefined;
      case "binary":
        return config.watchBinary ? this.adapters.binaryStore?.currentPath ?? config.envoyPath : undefined;
      case "files":
        return config.watchFiles ? config.envoyConfig : undefined;
    }
  }

  #startWatch(target: WatchTarget): void {
    const { config, service, adapters } = this;
    const path = this.#getWatchedPath(target, config);
    if (path === undefined) return;
    const early = new EarlyPreflight(
      adapters.ports.preflight,
      () => service.newest?.plan.key,
      (refusal, checkedDigests) => service.submit({ kind: "checked_early", refusal, checkedDigests }),
    );
    const watch = target === "files"
      ? new NamedFilesWatch({
        bootstrapPath: path,
        configYaml: findFlagValue(config.envoyArgs, "--config-yaml"),
        onWatchListChange: (files) => this.emit({ kind: "referenced_files_watched", service: service.name, files }),
        onFileChange: (path) => {
          service.submit({ kind: "referenced_file_changed", path, jitter: Math.random() });
          early.startPreflight();
        },
      })
      : adapters.createWatcher(target).watch(
        path,
        (content) => {
          service.submit({ kind: "content", subject: target, content, jitter: Math.random() });
          early.onWatchedFileChanged(content);
        },
        (mode, reason) => service.submit({ kind: "watch", subject: target, mode, why: reason }),
      );
    this.#open.set(target, () => {
      watch.close();
      early.cancelRunningPreflight();
    });
  }
}
