import { NamedFilesWatch } from "../adapters/files/named_files_watch.ts";
import type { ServiceConfig } from "../settings/service_config.ts";
import { flagValue } from "../config/rules/envoy_args.ts";
import type { WatchedFile } from "../core/model/event.ts";
import type { SupervisorFact } from "../observe/log/supervisor_fact.ts";
import { EarlyPreflight } from "../runtime/service/early_preflight.ts";
import type { Service } from "../runtime/service/service.ts";
import type { Assembled } from "./assemble.ts";

/** What is watched: the bootstrap, the binary, or the `files` that the bootstrap references. */
type Watched = WatchedFile | "files";
const WATCHED: readonly Watched[] = ["bootstrap", "binary", "files"];

/** Watches one service's bootstrap, binary and referenced files, and submits their changes to the service. */
export class Watches {
  readonly #open = new Map<Watched, () => void>();
  readonly #others: (() => void)[] = [];

  constructor(
    private config: ServiceConfig,
    private readonly service: Service,
    private readonly assembled: Assembled,
    private readonly tell: (fact: SupervisorFact) => void,
  ) {}

  /** Registers the close function of another watch, to be called by `close`. */
  add(close: () => void): void {
    this.#others.push(close);
  }

  begin(): void {
    for (const watched of WATCHED) this.#begin(watched);
  }

  /** Applies new settings, restarting only the watches that they affect. */
  use(config: ServiceConfig): void {
    const before = this.config;
    this.config = config;
    for (const watched of WATCHED) {
      if (this.#termsOf(watched, before) === this.#termsOf(watched, config)) continue;
      const close = this.#open.get(watched);
      if (close !== undefined) {
        close();
        this.#open.delete(watched);
        if (watched !== "files") this.service.submit({ kind: "unwatched", subject: watched });
      }
      this.#begin(watched);
    }
  }

  close(): void {
    for (const close of [...this.#open.values(), ...this.#others.splice(0)]) close();
    this.#open.clear();
  }

  /** Returns a key that changes whenever the watch must be restarted, or undefined if the watch is disabled. */
  #termsOf(watched: Watched, config: ServiceConfig): string | undefined {
    const path = this.#pathOf(watched, config);
    if (path === undefined) return undefined;
    const more = { bootstrap: [], binary: [config.envoyPath], files: config.envoyArgs }[watched];
    return JSON.stringify([path, more]);
  }

  #pathOf(watched: Watched, config: ServiceConfig): string | undefined {
    switch (watched) {
      case "bootstrap":
        return config.watchConfig ? config.envoyConfig : undefined;
      case "binary":
        return config.watchBinary ? this.assembled.slots?.currentPath ?? config.envoyPath : undefined;
      case "files":
        return config.watchFiles ? config.envoyConfig : undefined;
    }
  }

  #begin(watched: Watched): void {
    const { config, service, assembled } = this;
    const path = this.#pathOf(watched, config);
    if (path === undefined) return;
    const early = new EarlyPreflight(
      assembled.ports.preflight,
      () => service.newest?.plan.key,
      (refusal, looked) => service.submit({ kind: "checked_early", refusal, looked }),
    );
    const watch = watched === "files"
      ? new NamedFilesWatch({
        bootstrapPath: path,
        configYaml: flagValue(config.envoyArgs, "--config-yaml"),
        watching: (files) => this.tell({ kind: "named_files_watched", service: service.name, files }),
        changed: (path) => {
          service.submit({ kind: "named_file_changed", path, jitter: Math.random() });
          early.check();
        },
      })
      : assembled.watchOf(watched).watch(
        path,
        (content) => {
          service.submit({ kind: "content", subject: watched, content, jitter: Math.random() });
          early.seen(content);
        },
        (mode, why) => service.submit({ kind: "watch", subject: watched, mode, why }),
      );
    this.#open.set(watched, () => {
      watch.close();
      early.end();
    });
  }
}
