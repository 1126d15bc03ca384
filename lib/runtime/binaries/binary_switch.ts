import type { Plan } from "../../core/model/epoch.ts";
import { type Refusal, refusal } from "../../core/model/refusal.ts";
import type { BinarySwitch as Switch } from "../../core/model/state.ts";
import type { SupervisorFact } from "../../observe/log/supervisor_fact.ts";
import type { BinarySwitchRequestOptions, ListResult, SwitchResult, Upload } from "./binaries.ts";
import type { RestartOptions } from "../control.ts";
import type { BinaryStore } from "./binary_store.ts";
import type { BinarySymlinkManager } from "./switched_links.ts";

type Switched = Exclude<SwitchResult, { kind: "unchanged" }>;

export interface EnvoyBinarySwitcherOptions {
  readonly service: string;
  readonly store: BinaryStore;
  readonly links: BinarySymlinkManager;
  /** Returns the launch plan (binary and bootstrap) of the serving epoch, or of the one that served last. */
  readonly getServingPlan: () => Plan | undefined;
  /**
   * Returns the state of the last change of Envoy binary, or undefined once that change is permanent or rolled back.
   */
  readonly getSwitchState: () => Switch["kind"] | undefined;
  /** Returns the reason why a hot restart cannot be requested now, or undefined if it can. */
  readonly findRestartBlocker: () => string | undefined;
  /** Runs the preflight checks on a binary and returns its version. */
  readonly check: (
    path: string,
    options: BinarySwitchRequestOptions,
  ) => Promise<{ readonly version: string } | Refusal>;
  readonly trigger: (source: "push" | "rollback", options: RestartOptions) => string | undefined;
  readonly log: (fact: SupervisorFact) => void;
}

/**
 * Pushes or rolls back one service's Envoy binary: validates it, updates the binary store's symlinks and requests a hot
 * restart. Only one switch runs at a time. The state machine later decides whether to keep the new binary, and
 * `BinarySymlinkManager` commits or reverts the symlinks.
 */
export class EnvoyBinarySwitcher {
  /** The binary upload (push) or rollback in progress. */
  #inProgress: { readonly done: Promise<void>; upload?: AbortController } | undefined;

  constructor(private readonly options: EnvoyBinarySwitcherOptions) {}

  async storeUploadAndSwitchToIt(upload: Upload, options: BinarySwitchRequestOptions): Promise<SwitchResult> {
    const { force } = options;
    const receiving = new AbortController();
    const ends = AbortSignal.any([receiving.signal, options.clientDisconnected]);
    return await this.#runWithStoreLock<SwitchResult>(async () => {
      const { store } = this.options;
      if (!force && upload.sha256 !== undefined && await this.#isBinarySelectedAndServing(upload.sha256)) {
        return { kind: "unchanged", digest: upload.sha256 };
      }
      const received = await store.receive({ ...upload, chunks: untilAborted(upload.chunks, ends) });
      if (received.kind === "refused") return received;
      // The upload is complete. From here on, a concurrent rollback request waits for this push instead of aborting it,
      // because the remaining checks have timeouts.
      if (this.#inProgress !== undefined) this.#inProgress.upload = undefined;
      const { digest, path } = received;
      if (!force && await this.#isBinarySelectedAndServing(digest)) {
        await received.discard();
        return { kind: "unchanged", digest };
      }
      // The service's state may have changed during the upload.
      const checked = this.#findReasonToRefuseSwitch() ?? await this.options.check(path, options);
      if ("detail" in checked) {
        await received.discard();
        // Hide the temporary path, which no longer exists and means nothing to the client.
        return buildRefusedSwitchResult(
          refusal(checked.name, checked.detail.replaceAll(path, "the pushed executable")),
        );
      }
      const problem = await store.add(received, checked.version);
      if (problem !== undefined) return buildRefusedSwitchResult(problem);
      const restart = { force, cold: options.cold, gated: true };
      return await this.#repointSymlinksAndRestart(digest, "push", restart, checked.version);
    }, receiving);
  }

  /**
   * Repoints the symlinks for a rollback, and requests its handoff. The caller has run the preflight.
   *
   * @param digest A stored binary, or undefined for the one at `envoy_path`.
   */
  async rollBack(digest: string | undefined, version: string | undefined, options: RestartOptions): Promise<Switched> {
    await this.#abortUpload();
    return await this.#runWithStoreLock(async () => {
      const problem = digest === undefined ? undefined : await this.options.store.verify(digest);
      if (problem !== undefined) return buildRefusedSwitchResult(problem);
      return await this.#repointSymlinksAndRestart(digest, "rollback", options, version ?? "unknown");
    });
  }

  async list(): Promise<ListResult> {
    const { links, getServingPlan, store, getSwitchState } = this.options;
    const { pending } = links;
    return {
      kind: "listed",
      list: {
        directory: store.directory,
        installed: store.getBinaryPath(undefined),
        probation: pending && { to: pending.digest, live: getSwitchState() === "on_probation" },
        binaries: await store.list(getServingPlan()?.binaryPath),
      },
    };
  }

  /**
   * Runs `switchBinary` under a lock that excludes other pushes and rollbacks, both in this process and in supervisors
   * that share the binary store.
   */
  async #runWithStoreLock<T>(switchBinary: () => Promise<T>, upload?: AbortController): Promise<T | Switched> {
    const { links, service, getSwitchState } = this.options;
    const busy = (reason: string) =>
      buildRefusedSwitchResult(refusal("push_busy", `cannot switch the executable of ${service}: ${reason}`));
    if (this.#inProgress !== undefined || getSwitchState() === "settling") {
      return busy("another push or rollback is in progress");
    }
    if (getSwitchState() === "requested") return busy("the previously pushed executable is not LIVE yet");
    const blocker = this.options.findRestartBlocker();
    if (blocker !== undefined) {
      return buildRefusedSwitchResult(
        refusal("push_not_now", `cannot switch the executable of ${service}: ${blocker}`),
      );
    }
    const { promise, resolve } = Promise.withResolvers<void>();
    this.#inProgress = { done: promise, upload };
    try {
      const held = await links.lockStore();
      return held === undefined ? await switchBinary() : busy(held);
    } finally {
      this.#inProgress = undefined;
      links.releaseStoreLockOnceIdle();
      resolve();
    }
  }

  /** Aborts an upload in progress, so that a slow client cannot block a rollback. */
  async #abortUpload(): Promise<void> {
    if (this.#inProgress?.upload === undefined) return;
    this.#inProgress.upload.abort(new Error("the push was aborted by a rollback"));
    await this.#inProgress.done;
  }

  async #repointSymlinksAndRestart(
    digest: string | undefined,
    source: "push" | "rollback",
    options: RestartOptions,
    version: string,
  ): Promise<Switched> {
    const { links, service, store, log, trigger } = this.options;
    const blocker = this.#findReasonToRefuseSwitch();
    if (blocker !== undefined) return buildRefusedSwitchResult(blocker);
    const request = await links.repointSymlinksAndRequestRestart(digest, () => {
      // The service's state may have changed while the binary store's symlinks were being updated.
      const late = this.#findReasonToRefuseSwitch();
      if (late !== undefined) return late;
      log({ kind: "binary_switched", service, to: digest ?? store.getBinaryPath(undefined), version, source });
      return trigger(source, { ...options, isBinarySwitch: true }) ??
        refusal("push_not_now", `service ${service} no longer exists`);
    });
    if (typeof request !== "string") return buildRefusedSwitchResult(request);
    return { kind: "switched", digest, version, request };
  }

  #findReasonToRefuseSwitch(): Refusal | undefined {
    const reason = this.options.links.revertReason ?? this.options.findRestartBlocker();
    return reason === undefined ? undefined : refusal("push_not_now", `cannot switch the executable: ${reason}`);
  }

  /**
   * Returns whether the binary is both the target of the store's `current` symlink and the one that the serving Envoy
   * runs. If only one is true, a switch is still needed.
   */
  async #isBinarySelectedAndServing(digest: string | undefined): Promise<boolean> {
    const { store, getServingPlan } = this.options;
    return (await store.readSymlinkTargets()).current === digest &&
      getServingPlan()?.binaryPath === store.getBinaryPath(digest);
  }
}

/** Yields the chunks until `signal` aborts. Then throws the abort reason, even while waiting for a chunk. */
async function* untilAborted(chunks: AsyncIterable<Uint8Array>, signal: AbortSignal): AsyncGenerator<Uint8Array> {
  const { promise, reject } = Promise.withResolvers<never>();
  promise.catch(() => {});
  const end = () => reject(signal.reason instanceof Error ? signal.reason : new Error("the client disconnected"));
  signal.addEventListener("abort", end, { once: true });
  if (signal.aborted) end();
  const source = chunks[Symbol.asyncIterator]();
  try {
    for (;;) {
      const next = await Promise.race([source.next(), promise]);
      if (next.done) return;
      yield next.value;
    }
  } finally {
    signal.removeEventListener("abort", end);
    // Close the source iterator without awaiting it, because it may be blocked in a read.
    void source.return?.().catch(() => {});
  }
}

function buildRefusedSwitchResult(reason: Refusal): Extract<SwitchResult, { kind: "refused" }> {
  return { kind: "refused", refusal: reason };
}
