import { type Refusal, refusal } from "../../core/model/refusal.ts";
import type { SupervisorFact } from "../../observe/log/supervisor_fact.ts";
import type { BinaryList, BinarySwitchRequestOptions, SwitchResult, Upload } from "./binaries.ts";
import type { BinaryStore } from "./binary_store.ts";
import { activeOverride, desiredPlan, NO_CONTENT } from "../../core/model/inputs.ts";
import type { RequestedChange, RequestOptions } from "../../core/model/desired.ts";
import { Service } from "../service/service.ts";
import { currentServingEpoch } from "../../core/envoys/running.ts";
import { findPushObstacle } from "../../core/desired/requests.ts";

export interface BinaryPushesOptions {
  readonly service: Pick<Service, "name" | "state" | "settings">;
  readonly store: BinaryStore;
  /** Convert between the digests in the service's state and SHA-256. */
  readonly digests: { toSha256(digest: string): Promise<string>; fromSha256(sha256: string): Promise<string> };
  /** Runs the preflight checks on a binary and returns its version. */
  readonly check: (
    binary: { readonly path: string; readonly digest: string },
    options: BinarySwitchRequestOptions,
  ) => Promise<{ readonly version: string } | Refusal>;
  readonly request: (request: RequestedChange & RequestOptions) => Promise<string | undefined>;
  readonly log: (fact: SupervisorFact) => void;
}

/** Receives, checks and stores one service's pushed binaries, one at a time. The core decides what becomes of each. */
export class BinaryPushes {
  #isReceiving = false;

  constructor(private readonly options: BinaryPushesOptions) {}

  async push(upload: Upload, options: BinarySwitchRequestOptions): Promise<SwitchResult> {
    const { service, store } = this.options;
    const obstacle = this.#isReceiving
      ? refusal("push_busy", `cannot switch the executable of ${service.name}: another push is in progress`)
      : findPushObstacle(service.state);
    if (obstacle !== undefined) return { kind: "refused", refusal: obstacle };
    this.#isReceiving = true;
    const result = await store.whileWriting(() => this.#receive(upload, options)).finally(() =>
      this.#isReceiving = false
    );
    return "name" in result ? { kind: "refused", refusal: result } : result;
  }

  async #receive(upload: Upload, options: BinarySwitchRequestOptions): Promise<SwitchResult | Refusal> {
    const { service, store, digests, check, request, log } = this.options;
    const { force, cold, clientDisconnected } = options;
    const isUnchanged = async (sha256: string) => !force && (await this.#identify()).every((one) => one === sha256);
    if (upload.sha256 !== undefined && await isUnchanged(upload.sha256)) {
      return { kind: "unchanged", digest: upload.sha256 };
    }
    const received = await store.receive({ ...upload, chunks: untilAborted(upload.chunks, clientDisconnected) });
    if (received.kind === "refused") return received;
    const { digest, path } = received;
    if (await isUnchanged(digest)) return await received.discard() ?? { kind: "unchanged", digest };
    // The service's state may have changed during the upload.
    const checked = findPushObstacle(service.state) ?? await check(received, options);
    if ("name" in checked) {
      await received.discard();
      // Hide the temporary path, which no longer exists and means nothing to the client.
      return refusal(checked.name, checked.detail.replaceAll(path, "the pushed executable"));
    }
    const { version } = checked;
    const problem = await store.add(received, version) ?? findPushObstacle(service.state);
    if (problem !== undefined) return problem;
    log({ kind: "binary_pushed", service: service.name, digest, version });
    const id = await request({ kind: "push", binary: await digests.fromSha256(digest), force, cold });
    if (id === undefined) return refusal("push_not_now", `service ${service.name} no longer exists`);
    return { kind: "switched", digest, version, request: id };
  }

  async list(): Promise<BinaryList> {
    const { service: { state, settings }, store } = this.options;
    const override = activeOverride(state, "binary");
    const [desired, serving] = await this.#identify();
    return {
      directory: store.directory,
      installed: settings.envoyPath,
      isOverridden: override !== undefined,
      probation: override?.kind === "push" && override.isOnProbation
        ? { to: desired, live: desired === serving }
        : undefined,
      binaries: (await store.list()).map((one) => ({
        ...one,
        current: one.digest === desired,
        running: one.digest === serving,
      })),
    };
  }

  /** Returns the SHA-256 of the desired and of the serving binary. */
  #identify(): Promise<[string, string]> {
    const { service: { state }, digests } = this.options;
    const serving = currentServingEpoch(state)?.plan.binary ?? NO_CONTENT;
    return Promise.all([digests.toSha256(desiredPlan(state).binary), digests.toSha256(serving)]);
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
