/**
 * A service's bootstraps and binaries, by digest.
 *
 * @module
 */

import { BinaryDigests } from "../files/binary_digests.ts";
import { BinaryFinder } from "./binary_finder.ts";
import type { Content, WatchedFile } from "../../core/model/inputs.ts";
import { ContentWatch, toContent } from "../files/file_watch.ts";
import type { Contents, WatchedContent } from "../../runtime/service/ports.ts";
import { FileBinaryStore, MAX_BINARY_BYTES } from "../binary_store/binary_store.ts";
import type { FileContent } from "../../base/content.ts";
import { type JournalStore, listRevisions } from "../../runtime/journal/journal.ts";
import { extractEnvoyReleaseNumber, type Plan } from "../../core/model/epoch.ts";
import type { ServiceConfig } from "../../settings/service_config.ts";
import { Snapshots } from "../bootstrap/snapshots.ts";
import type { SupervisorFact } from "../../observe/log/supervisor_fact.ts";
import { getPipedBootstrapDir } from "../bootstrap/piped_bootstrap.ts";
import { listRecordedContent } from "./saved_plans.ts";

/** The dependencies of `ServiceContents`. */
export interface ServiceContentsOptions {
  readonly service: string;
  readonly getConfig: () => ServiceConfig;
  /** Returns the digests that the service may still need (`listContentInUse`). */
  readonly listInUse: (name: WatchedFile) => readonly string[];
  /** The journal of the service's state directory, and (`history`) the one with the revisions of all services. */
  readonly journal: JournalStore;
  readonly history: JournalStore;
  readonly isInPod: boolean;
  readonly emit: (fact: SupervisorFact) => void;
}

/** Reads a service's files, keeps what has served, and deletes what neither it nor the journal refers to. */
export class ServiceContents implements Contents {
  readonly digests = new BinaryDigests();
  readonly snapshots: Snapshots;
  /** Undefined unless `binary_dir` is set. */
  readonly store: FileBinaryStore | undefined;
  readonly finder: BinaryFinder;
  #reportedProblem: string | undefined;

  constructor(private readonly options: ServiceContentsOptions) {
    const { getConfig, listInUse } = options;
    const { envoyConfig, stateDir, crossPod, binaryDir } = getConfig();
    // No part of a bootstrap that came through a pipe may reach the state directory, which may be on a disk.
    const directory = getPipedBootstrapDir(envoyConfig) ?? stateDir;
    this.snapshots = new Snapshots(directory, { isShared: crossPod, listInUse: () => listInUse("bootstrap") });
    const getSettings = () => ({ publicKeys: getConfig().binaryPublicKeys, maxBytes: MAX_BINARY_BYTES });
    this.store = binaryDir === undefined ? undefined : new FileBinaryStore(binaryDir, getSettings);
    this.finder = new BinaryFinder({
      digests: this.digests,
      store: this.store,
      getEnvoyPath: () => getConfig().envoyPath,
    });
  }

  /** @param paths By default, those in the current settings. */
  async readFiles(
    { envoyConfig, envoyPath }: Pick<ServiceConfig, "envoyConfig" | "envoyPath"> = this.options.getConfig(),
  ): Promise<Readonly<Record<WatchedFile, Content>>> {
    // The binary can take a while, during which a bootstrap that had been read would grow stale.
    const binary = toContent(await this.finder.inspect(envoyPath));
    return { binary, bootstrap: toContent(await this.snapshots.readFile(envoyConfig)) };
  }

  /** Returns a watcher for the file at `path`. */
  createWatcher(subject: WatchedFile, path: string): WatchedContent {
    const onRead = (file: FileContent) => file.kind === "read" && this.snapshots.remember({ ...file, path });
    return new ContentWatch({
      reportsRewrites: true,
      ...subject === "binary" ? { binaries: this.digests } : { onRead },
    });
  }

  async keep(plan: Plan, pid: number, version: string): Promise<void> {
    const { isInPod, emit } = this.options;
    const problem = await this.finder.keep(plan, pid, extractEnvoyReleaseNumber(version));
    // Nothing replaces the binary in a pod's image.
    if (problem !== undefined && problem !== this.#reportedProblem && !(isInPod && this.store === undefined)) {
      emit({
        kind: "binary_not_kept",
        service: this.options.service,
        path: plan.binaryPath,
        problem,
        hasBinaryDir: !!this.store,
      });
    }
    this.#reportedProblem = problem;
    await this.#collect();
  }

  /** Peers record what they use in the journal. */
  async #collect(): Promise<void> {
    const { journal, history, listInUse } = this.options;
    const { plans } = await journal.read();
    const revisions = listRevisions(await history.read()).flatMap(({ services }) => Object.values(services));
    await this.snapshots.prune([
      ...listRecordedContent(plans?.bootstrap),
      ...revisions.map(({ bootstrap }) => bootstrap),
    ]);
    if (this.store === undefined) return;
    const recorded = Object.values(plans?.slots ?? {}).flatMap(({ binary }) => listRecordedContent(binary));
    await this.store.prune([
      ...recorded,
      ...listInUse("binary").map((digest) => this.digests.getSha256IfHashed(digest)),
    ]);
  }
}
